// Deploys a file that was written for Compose on one host.
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, exec, list, refused, tsctl } from "#test-cluster/e2e/fixture.ts";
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

/** The replicas of db listen from their start, and are healthy when the test says so. The first try of app must succeed. */
const SLOW_START = `
services:
  db:
    image: localhost/busybox:1
    command: sh -c 'hostname >/tmp/index.html; exec httpd -f -h /tmp'
    hostname: "db{{.Task.Slot}}"
    healthcheck: { test: "test -e /tmp/ok", start_period: 10m, start_interval: 200ms }
    ports: ["8471:80"]
    deploy: { replicas: 2, placement: { max_replicas_per_node: 1 } }
    stop_grace_period: 0s
  app:
    image: localhost/tools:1
    command: sh -c 'curl -s db >/tmp/first; exec sleep infinity'
    depends_on: [db]
    stop_grace_period: 0s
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

  it("starts and updates two services whose health checks need each other", async () => {
    const cluster = await sharedCluster(2);
    const at = (line) => tsctl(cluster.node("node1"), ...line.split(" "));
    const needing = (other, version) => ({
      image: "localhost/tools:1",
      command: "socat TCP-LISTEN:80,fork EXEC:hostname",
      environment: { VERSION: version },
      healthcheck: { test: `socat -u TCP:${other}:80 -`, start_period: "10m", start_interval: "200ms" },
      deploy: { update_config: { monitor: "1ms" } },
      stop_grace_period: "0s",
    });
    for (const version of ["1", "2"]) {
      const services = { a: needing("b", version), b: { ...needing("a", version), depends_on: ["a"] } };
      writeFileSync(join(dir, "mutual.json"), JSON.stringify({ services }));
      at(`stack deploy --timeout 50s -c ${join(dir, "mutual.json")} mutual`);
      expect(exec(cluster, "mutual_a.1", "sh", "-c", "echo $VERSION").trim()).to.equal(version);
    }
    at("stack rm mutual");
  });

  it("reaches a plain dependency by name before its first replica is healthy", async () => {
    const cluster = await sharedCluster(2);
    const at = (line) => tsctl(cluster.node("node1"), ...line.split(" "));
    const inTask = (task, script) => exec(cluster, `slow_${task}`, "sh", "-c", script).trim();
    const servers = () => inTask("app.1", "for i in $(seq 20); do curl -s db || echo refused; done | sort -u | xargs");
    writeFileSync(join(dir, "slow.yaml"), SLOW_START);
    at(`stack deploy --detach -c ${join(dir, "slow.yaml")} slow`);
    await eventually("app has tried", 15_000, () => inTask("app.1", "pidof sleep"));
    expect(inTask("app.1", "cat /tmp/first")).to.match(/^db[12]$/);
    await eventually("both replicas answer", 5_000, () => servers() === "db1 db2");
    expect(at("net why --timeout 60s slow_app db:80")).to.contain("reaches");
    expect(
      refused(cluster, "node1", "exec", "slow_app.1", "socat", "-u", `TCP:${cluster.node("node1").ipv4}:8471`, "-"),
    ).to.contain("refused");
    // Servers bind to the address of their own name.
    const [, ownName] = /\(([\d.]+)\)/.exec(inTask("db.1", "ping -4 -c 1 db"));
    expect(inTask("db.1", "ip -o -4 addr")).to.contain(` ${ownName}/`);

    inTask("db.2", "touch /tmp/ok");
    await eventually("only the healthy replica answers", 5_000, () => servers() === "db2");
    at("stack rm slow");
  });
});
