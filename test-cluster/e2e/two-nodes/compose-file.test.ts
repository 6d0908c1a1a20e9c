// Deploys a file that was written for Compose on one host.
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { list, tsctl } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";

/** The client is only healthy when it reaches the server, which starts after it. */
const STACK = `
services:
  client:
    image: localhost/tools:1
    command: sleep infinity
    healthcheck: { test: "curl -fsm 1 http://front-1/", interval: 300ms, retries: 1000 }
    stop_grace_period: 0s
  server: { image: "localhost/web:1", hostname: front-1, depends_on: [client], stop_grace_period: 0s }
networks:
  default: { driver: bridge }
`;

describe("a file of Compose", () => {
  const dir = mkdtempSync(join(tmpdir(), "tswarm-stack-"));
  after(() => rmSync(dir, { recursive: true, force: true }));

  it("works with a plain depends_on, a hostname and a bridge network", async () => {
    const cluster = await sharedCluster(2);
    const stack = (...args: string[]) => tsctl(cluster.node("node1"), "stack", ...args, "composed");
    writeFileSync(join(dir, "compose.yaml"), STACK);
    stack("deploy", "--timeout", "50s", "-c", join(dir, "compose.yaml"));
    const nodes = list(cluster, "node1", "stack", "ps", "composed").map(({ Node }) => Node);
    expect(nodes.join()).to.match(/^(node\d),\1$/);
    stack("rm");
  });
});
