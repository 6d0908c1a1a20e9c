// `tsctl net test`, `net matrix` and `net doctor` must notice faults. Those for `net why` are in test-cluster/faults/planted.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { allOf, eventually, list, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { inNetworkOf, liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

const NAME = "tswwhy";
const NUMBER = 83;

const on = (node: string, more: object = {}) => ({
  deploy: { placement: { constraints: [`node.hostname==${node}`] }, ...more },
});
const tools = (command: string) => ({ image: "localhost/tools:1", command });
const WEB = { image: "localhost/web:1" };
const IDLE = tools("sleep infinity");

/** The stack and its tests. JSON is valid YAML. */
const STACK = JSON.stringify({
  networks: { front: {}, back: {}, closed: { internal: true }, local: { driver: "bridge" } },
  services: {
    client: { ...IDLE, networks: ["front"], ...on("node1") },
    web: { ...WEB, networks: { front: {}, back: { aliases: ["store"] } }, ports: ["8080:80"], ...on("node2") },
    db: { ...WEB, networks: ["back"], ...on("node1") },
    shy: { ...tools("socat TCP-LISTEN:5432,bind=127.0.0.1,fork PIPE"), networks: ["front"], ...on("node1") },
    inner: { ...IDLE, networks: ["closed"], ...on("node1") },
    near: { ...IDLE, networks: ["local"], ...on("node1") },
    far: { ...WEB, networks: ["local"], ...on("node2") },
  },
  "x-tests": [
    {
      ...{ from: "client", to: "web:80", client_address: "kept", http_status: 200, max_rtt: "1s", max_loss: "20%" },
      ...{ full_size: true, resolves_to: "web" },
    },
    { from: "node1", to: "node1:8080", http_status: 200, client_address: "kept" },
    { from: "client", to: "web:81", expect: "refused" },
    { from: "client", to: "db:80", expect: "unreachable" },
  ],
});

const DROP = (hook: string, match: string): string =>
  `table ip filter { chain ${hook} { type filter hook ${hook} priority 0; ${match} drop; }; }`;

describe("tsctl net explains", () => {
  let cluster: TestCluster;
  let file: string;

  /** Runs a command. Returns its output, and whether the exit code is 0. */
  const result = (...args: string[]): { readonly ok: boolean; readonly out: string } => {
    try {
      return { ok: true, out: tsctl(cluster.node("node1"), ...args) };
    } catch (error) {
      const { stdout, stderr } = error as { readonly stdout: string; readonly stderr: string };
      return { ok: false, out: stdout + stderr };
    }
  };
  const net = (...args: string[]) => result("net", ...args);
  const inside = (service: string, ...command: string[]): string => {
    const [{ ID: id = "" } = {}] = list(cluster, "node1", "service", "ps", `n_${service}`);
    return inNetworkOf(liveContainers(cluster).find(({ taskId }) => taskId.startsWith(id))!, ...command);
  };
  const expectReason = (from: string, to: string, reason: RegExp): void => {
    const { ok, out } = net("why", from, to);
    expect(out).to.match(reason);
    expect(ok).to.equal(false);
  };

  before(async () => {
    cluster = await startCluster(NAME, NUMBER, 2, 1);
    file = join(cluster.layout.dir, "stack.json");
    writeFileSync(file, STACK);
    tsctl(cluster.node("node1"), "stack", "deploy", "-d", "-c", file, "n");
    await eventually("the services run", 60_000, () =>
      allOf(list(cluster, "node1", "service", "ls"), ({ Replicas }) => /^(\d)\/\1\b/.test(Replicas!)),
    );
  });
  after(() => cluster?.down());

  it("connections that work", () => {
    expect(net("why", "client", "web:80").out).to.match(/n_client\.1 reaches web:80 in [\d.]+ ms\.\n$/);
    expect(net("why", "node1", "node1:8080").out).to.match(/port 8080\/tcp leads to port 80 of n_web/);
  });

  it("firewalls in containers", () => {
    inside("web", "nft", DROP("input", "tcp dport 80"));
    const { out } = net("test", "-f", file, "--stack", "n");
    expect(out).to.match(/FAILED +client +web:80 +reachable +a firewall in n_web\.1 drops/);
    inside("web", "nft", "delete table ip filter");
  });

  it("packets of overlays that are lost between nodes, which `net doctor` reports too", async () => {
    const onSwitch = (command: string) => run("ip", ["netns", "exec", cluster.layout.switchNetns, "nft", command]);
    onSwitch(DROP("forward", "udp dport 4789").replace(" ip ", " bridge "));
    const { out, ok } = net("matrix", "--network", "n_front");
    expect(out).to.match(/n_client\.1 +n_web\.1 +reachable +does not answer/);
    expect(ok).to.equal(false);
    const lost = /don't reach node \S+: no answer from .* find out why: tsctl net why n_\S+ n_\S+$/m;
    await eventually("node1 reports it without being asked", 60_000, () => lost.test(net("doctor").out));
    onSwitch("delete table bridge filter");
    expect(net("doctor").out).not.to.match(lost);
  });

  it("nothing in a network that works: all tests pass, and the matrix is correct", () => {
    const tests = net("test", "-f", file, "--stack", "n");
    expect(tests.out).to.match(/^0 failed, 4 passed$/m);
    const matrix = net("matrix", "--stack", "n");
    expect(matrix.out, matrix.out).to.match(/^0 wrong, 42 correct$/m);
    expect(tests.ok && matrix.ok).to.equal(true);
  });

  it("a node that is cut off", async () => {
    cluster.setLink("node2", false);
    expectReason("client", "web:80", /node2 \(\S+\) answers neither pings nor TCP from node1/);
    await eventually("the node is down", 60_000, () =>
      /node2, where it ran, is not connected/.test(net("why", "client", "web:80").out),
    );
    cluster.setLink("node2", true);
  });
});
