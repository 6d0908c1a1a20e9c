// What a cluster without policies keeps closed. No test here may send to the address of a metadata service.
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { METADATA_ADDRESSES } from "#specs/policy/metadata.ts";
import { eventually, ROOT, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { inNetworkOf, liveContainers } from "#test-cluster/harness/namespaces/containers.ts";

const IMAGE = "localhost/tools:1";
const SERVE = "mkdir /w; echo ok >/w/index.html; busybox httpd -p 5432 -h /w; exec busybox httpd -f -p 8000 -h /w";
const CURL = ["curl", "-s", "-m", "2", "--noproxy", "*", "-H", "Host: blog.test"];
const STRANGER = "203.0.113.9";
const PUBLIC_NODE = "198.51.100.2";

const service = (node, more) => ({
  image: IMAGE,
  command: ["sh", "-c", SERVE],
  stop_grace_period: "1s",
  deploy: { placement: { constraints: [`node.hostname==${node}`] }, update_config: { monitor: "1s" } },
  ...more,
});

describe("a cluster without policies", function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  let deployed: string;
  const at = (line) => tsctl(cluster.node("node1"), ...line.split(" "));
  const outputOf = (...args) => {
    const host = ["--host", `unix:${cluster.node("node1").socket}`];
    const { stdout, stderr } = spawnSync(join(ROOT, "bin/tsctl"), [...host, ...args], { encoding: "utf8" });
    return stdout + stderr;
  };
  const deploy = (name, services) => {
    const file = join(cluster.layout.dir, `${name}.json`);
    writeFileSync(file, JSON.stringify({ services }));
    return outputOf("stack", "deploy", "-c", file, name);
  };
  const taskOf = (name) => JSON.parse(at(`inspect ${name}.1`))[0];
  const onIngress = (name) => taskOf(name).attachments.at(-1).ipv4.split("/")[0];
  const reaches = (name, target) => {
    const { id } = taskOf(name);
    const container = liveContainers(cluster).find(({ taskId }) => taskId === id);
    return inNetworkOf(container, "sh", "-c", '"$@"; true', "sh", ...CURL, `http://${target}/`).trim() === "ok";
  };
  const admits = (netns, source, port) => {
    const url = `http://${cluster.node("node1").ipv4}:${port}/`;
    const { stdout } = spawnSync("ip", ["netns", "exec", netns, ...CURL, "--interface", source, url]);
    return String(stdout).trim() === "ok";
  };
  const stranger = () => `${cluster.layout.name}-stranger`;

  before(async () => {
    cluster = await startCluster("tswshut", 157, 2, 1);
    const [node1, node2] = cluster.layout.nodes;
    const ip = (netns, line) => execFileSync("ip", ["-n", netns, ...line.split(" ")]);
    execFileSync("ip", ["netns", "add", stranger()]);
    ip(node1.netns, `link add wan type veth peer name wan netns ${stranger()}`);
    for (const netns of [node1.netns, stranger()]) ip(netns, "link set wan up");
    ip(node1.netns, "addr add 203.0.113.1/24 dev wan");
    ip(stranger(), `addr add ${STRANGER}/24 dev wan`);
    ip(stranger(), "route add default via 203.0.113.1");
    ip(node2.netns, `addr add ${PUBLIC_NODE}/32 dev eth0`);
    ip(node1.netns, `route add ${PUBLIC_NODE} via ${node2.ipv4}`);
    deploy("blog", { web: service("node1", { "x-ports": ["blog.test:8000/http"] }) });
    deployed = deploy("shop", {
      db: service("node2", { ports: ["15432:5432", "8080:8000"] }),
      api: service("node1", { ports: ["8081:8000"] }),
    });
  });
  after(async () => {
    if (cluster) spawnSync("ip", ["netns", "del", stranger()]);
    await cluster?.down();
  });

  it("lets a stack reach another only at routes and published ports", async () => {
    const db = `${onIngress("shop_db")}:8000`;
    await eventually("the own stack answers", 20_000, () => reaches("shop_api", db));
    const node = cluster.node("node2").ipv4;
    await eventually("the route answers", 20_000, () => reaches("shop_db", node));
    assert.ok(reaches("blog_web", `${node}:8080`));
    for (const target of [db, `${onIngress("shop_api")}:8000`]) assert.ok(!reaches("blog_web", target), target);
    assert.match(outputOf("net", "why", "--timeout", "30s", "blog_web", db), /reach only their own stack/);
  });

  it("closes the port of a database to a stranger, and says so", async () => {
    assert.match(deployed, /shop_db: port 5432\/tcp is that of PostgreSQL.*from: CIDR/);
    assert.deepEqual(
      [8080, 15432].map((port) => admits(stranger(), STRANGER, port)),
      [true, false],
    );
    await eventually("a node is admitted", 90_000, () => admits(cluster.node("node2").netns, PUBLIC_NODE, 15432));
    const answer = outputOf("net", "why", "--timeout", "30s", `outside:${STRANGER}`, "node1:15432");
    assert.match(answer, /is that of PostgreSQL.*from: 203\.0\.113\.9, ports: \[5432\]/s);
  });

  it("closes that of a standalone container too, until a label names the client", async () => {
    const run = (port, ...flags) =>
      outputOf("run", "-d", "--node", "node1", "-p", `${port}:5432`, ...flags, IMAGE, "sh", "-c", SERVE);
    assert.match(run(15433), /is that of PostgreSQL/);
    assert.doesNotMatch(run(15434, "--label", `org.tswarm.policy.allow-from=${STRANGER},port=5432`), /PostgreSQL/);
    await eventually("the named client is admitted", 20_000, () => admits(stranger(), STRANGER, 15434));
    assert.ok(admits(cluster.node("node2").netns, PUBLIC_NODE, 15433));
    assert.ok(!admits(stranger(), STRANGER, 15433));
  });

  it("gives the doctor no reason to complain", () => at("net doctor"));

  it("opens the port of a database to the clients in allow_from", async () => {
    at(`service update -d --allow-from-add ${STRANGER},port=5432 shop_db`);
    await eventually("the client is admitted", 20_000, () => admits(stranger(), STRANGER, 15432));
  });

  it("has rules against the metadata services", () => {
    const rules = cluster.onHost("node1", "nft", "list", "chain", "inet", "tswarm", "metadata");
    for (const address of METADATA_ADDRESSES) assert.ok(rules.includes(address), address);
  });
});
