// Nodes notice what is wrong with their hosts, and act on it. One story with a manager and a worker.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { dockerArchive, tar } from "#node-agent/storage/images/testing/testdata-archives.ts";
import { allOf, eventually, list, refused, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { hostOf } from "#test-cluster/release/hosts/host.ts";

const NUMBER = 185;
const IMAGE = "localhost/busybox:1";

describe("the health of nodes", function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  before(async () => {
    cluster = await startCluster("tswhealth", NUMBER, 2, 1);
  });
  after(() => cluster?.down());

  const at = (node: string, ...args: string[]): string => tsctl(cluster.node(node), ...args);
  const row = (node: string) => list(cluster, "node1", "node", "ls").find(({ Hostname }) => Hostname === node);
  const becomesReady = (node: string) => eventually(`${node} is ready`, 25_000, () => row(node)?.Status === "Ready");
  const becomesDegraded = (node: string, reason: string) =>
    eventually(`${node} reports "${reason}"`, 15_000, () => row(node)?.ComponentErrors?.includes(reason));
  const addressOf = (node: string): string => at("node1", "node", "inspect", "-f", "{{.Status.Addr}}", node).trim();
  const runsOn = (node: string): string => at("node1", "run", "--rm", "--node", node, IMAGE, "echo", "ran").trim();
  const logOf = (node: string): string => readFileSync(join(cluster.node(node).dir, "agent.log"), "utf8");
  const ip = (node: string, words: string) => hostOf(cluster, node).sh(`ip ${words}`);

  /** `tsctl status` fails if something is wrong. */
  const findings = (): string => {
    try {
      return at("node1", "status");
    } catch (error) {
      const { status, stdout } = error as { status: number; stdout: string };
      if (status !== 1 || stdout === "") throw error;
      return stdout;
    }
  };

  /** Runs a script in the mount namespace of a node's agent, which must not be that of this machine. */
  const inAgentMounts = (node: string, script: string): Promise<string> =>
    hostOf(cluster, node).sh(
      `[ "$(readlink /proc/$1/ns/mnt)" != "$(readlink /proc/$2/ns/mnt)" ]; nsenter -t "$1" -m sh -ec "$3"`,
      ...[cluster.agentPid(node), process.pid, script].map(String),
    );

  const restartAgent = async (node: string, whileStopped: () => Promise<unknown>, ...flags: string[]) => {
    await hostOf(cluster, node).sh("kill $1", String(cluster.agentPid(node)));
    await eventually("the agent has ended", 10_000, () => cluster.agentPid(node) === 0);
    await whileStopped();
    await cluster.startAgent(node, ...flags);
  };

  it("a broken runtime and a read-only disk degrade a node, which recovers", async () => {
    const tasks = join(cluster.node("node2").dir, "data/tasks");
    await inAgentMounts("node2", `mount --bind /bin/false "$(command -v crun)"; mount --bind -o ro ${tasks} ${tasks}`);
    await becomesDegraded("node2", "runtime: crun fails");
    await becomesDegraded("node2", "read-only");
    expect(refused(cluster, "node1", "run", "--node", "node2", IMAGE, "true")).to.contain("accepts no new tasks");
    await inAgentMounts("node2", `umount "$(command -v crun)" ${tasks}`);
    await becomesReady("node2");
    expect(runsOn("node2")).to.equal("ran");
  });

  it("a worker follows its address, and tasks that can't start don't degrade it", async () => {
    const onWorker = ["--detach", "--constraint", "node.hostname==node2", "--restart-delay", "1s"];
    at("node1", "service", "create", "--name", "bad", ...onWorker, IMAGE, "/no/such/program");
    at("node1", "network", "create", "--driver", "overlay", "--attachable", "shared");
    at("node1", "run", "-d", "--name", "peer", "--network", "shared", "--node", "node2", IMAGE, "sleep", "999");
    await eventually("tasks have failed", 20_000, () => list(cluster, "node1", "service", "ps", "bad").length > 3);
    expect(row("node2")?.Status).to.equal("Ready");
    at("node1", "service", "rm", "bad");

    const moved = `192.168.${NUMBER}.102`;
    await ip("node2", `addr del ${cluster.node("node2").ipv4}/24 dev eth0; ip addr add ${moved}/24 dev eth0`);
    await becomesDegraded("node2", "no longer has the address");
    await eventually("the worker has moved", 20_000, () => addressOf("node2") === moved);
    await becomesReady("node2");
    expect(logOf("node1")).not.to.contain("missed its heartbeats");
    at("node1", "run", "--rm", "--network", "shared", "--node", "node1", IMAGE, "ping", "-c1", "-w20", "peer");
    at("node1", "rm", "-f", "peer");
  });

  it("a filling disk is a finding, and loses only unused images that another node has", async () => {
    const { dir } = cluster.node("node2");
    const images = join(dir, "data/images");
    await inAgentMounts("node2", `mount -t tmpfs -o size=64m disk ${images}`);
    await restartAgent("node2", async () => {}, "--image-gc-high=85", "--image-gc-min-age=0s", "--disk-warning=90");
    const copies = { copied: ["node1", "node2"], needed: ["node1", "node2"], only: ["node2"] };
    for (const [name, nodes] of Object.entries(copies)) {
      const path = join(dir, `${name}.tar`);
      writeFileSync(path, await dockerArchive([`localhost/${name}:1`], [await tar([{ name, content: name }])]));
      for (const node of nodes) at(node, "image", "load", "-q", "-i", path);
    }
    at("node1", "service", "create", "-d", "--name", "idle", "--replicas", "0", "localhost/needed:1", "/program");
    await inAgentMounts("node2", `fallocate -l 60M ${images}/filler`);
    await eventually("there is a finding", 15_000, () => findings().includes("disk of node2 is filling"));
    const names = () => list(cluster, "node2", "image", "ls").map(({ Repository }) => Repository);
    await eventually("the copy is removed", 15_000, () => !names().includes("localhost/copied"));
    expect(names()).to.have.members(["localhost/needed", "localhost/only"]);
    expect(logOf("node2")).to.contain("unused image removed to free disk space");
    expect(row("node2")?.Status).to.equal("Ready");
    await inAgentMounts("node2", `rm ${images}/filler`);
    await eventually("the finding is gone", 15_000, () => !findings().includes("filling"));
  });

  it("the only manager runs containers without its address, and follows it after a restart", async () => {
    await ip("node1", `addr del ${cluster.node("node1").ipv4}/24 dev eth0`);
    await becomesDegraded("node1", "no longer has the address");
    expect(runsOn("node1")).to.equal("ran");

    const moved = `192.168.${NUMBER}.101`;
    await restartAgent("node1", () => ip("node1", `addr add ${moved}/24 dev eth0`));
    await eventually("the manager has moved", 25_000, () => addressOf("node1") === moved);
    await becomesReady("node1");
    const token = at("node1", "cluster", "join-token", "-q", "worker").trim();
    at("node2", "cluster", "join", "--token", token, `${moved}:2377`);
    await becomesReady("node2");
    expect(runsOn("node2")).to.equal("ran");
  });
});

describe("one of three managers", function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  before(async () => {
    cluster = await startCluster("tswmoving", NUMBER + 1, 3, 3);
  });
  after(() => cluster?.down());

  it("follows its address and stays in the quorum, even if it is the leader", async () => {
    const nodes = () => list(cluster, "node1", "node", "ls");
    const leader = nodes().find(({ ManagerStatus }) => ManagerStatus === "Leader")!.Hostname!;
    const moved = `192.168.${NUMBER + 1}.100`;
    const script = 'ip addr del "$1/24" dev eth0; ip addr add "$2/24" dev eth0';
    await hostOf(cluster, leader).sh(script, cluster.node(leader).ipv4, moved);
    const ask = (...args: string[]): string => tsctl(cluster.node(leader), ...args).trim();
    await eventually("the quorum knows the address", 30_000, () =>
      ask("node", "inspect", "--pretty", leader).includes(`${moved}:2377`),
    );
    await eventually("all vote", 15_000, () => ask("cluster", "status", "--format", "{{.ReachableVoters}}") === "3");
    await eventually("all are ready", 25_000, () => allOf(nodes(), ({ Status }) => Status === "Ready"));
  });
});
