// A stack whose services have dots in their names, as Compose allows.
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, tsctl } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";

const STACK = `
services:
  php8.2:
    image: localhost/web:1
    hostname: newer
    stop_grace_period: 1ms
    x-policy: { allow_from: [{ from: php8 }] }
    deploy: { update_config: { monitor: 100ms } }
  php8:
    image: localhost/tools:1
    command: sleep 600
    stop_grace_period: 1ms
    depends_on: [php8.2]
    x-policy: { allow_to: [{ to: php8.2 }] }
    deploy: { update_config: { monitor: 100ms } }
`;

describe("a service with a dot in its name", () => {
  it("runs, and is found by DNS, policies and commands", async () => {
    const cluster = await sharedCluster(1);
    const at = (...args: string[]) => tsctl(cluster.node("node1"), ...args);
    const folder = mkdtempSync(join(tmpdir(), "tswarm-dots-"));
    try {
      writeFileSync(join(folder, "stack.yaml"), STACK);
      at("stack", "deploy", "-c", join(folder, "stack.yaml"), "dots");
      for (const name of ["php8.2", "tasks.php8.2", "php8.2.1", "dots_php8.2.dots_default"]) {
        const get = () => at("exec", "dots_php8.1", "curl", "-sf", "-m", "2", `http://${name}/`);
        expect(await eventually(`${name} answers`, 10_000, get)).to.contain("newer");
      }
      expect(at("exec", "dots_php8.2.1", "hostname")).to.contain("newer");
      expect(at("net", "why", "dots_php8.1", "php8.2:80")).to.contain("reaches");
      at("logs", "dots_php8.2");
    } finally {
      rmSync(folder, { recursive: true });
    }
  });
});
