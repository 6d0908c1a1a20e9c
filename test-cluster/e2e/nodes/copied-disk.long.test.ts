// A spare host starts with a copy of a worker's data folder, and later with one of a manager's. One story.
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { newWireGuardKey } from "#base/node/wireguard-key.ts";
import { allOf, eventually, list, refused, tsctl } from "#test-cluster/e2e/fixture.ts";
import { createCluster, findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";

const NAME = "sccopy";
const [WORKER, SPARE] = ["node4", "node5"];

describe("a copy of a node's disk", function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  before(async () => {
    await findCluster(NAME)?.down();
    cluster = await createCluster({ name: NAME, number: 151, nodes: 5 });
    await formCluster({ ...cluster, layout: { ...cluster.layout, nodes: cluster.layout.nodes.slice(0, 4) } }, 3);
    at("node1", "node", "update", "--tunnel", WORKER);
  });
  after(() => cluster?.down());

  const at = (node: string, ...args: string[]): string => tsctl(cluster.node(node), ...args);
  const ip = (node: string): string => cluster.node(node).ipv4;
  const inspect = (node: string, format: string): string => at("node1", "node", "inspect", "-f", format, node).trim();
  const nodes = () => list(cluster, "node1", "node", "ls");
  const statusOf = (node: string) => nodes().find(({ Hostname }) => Hostname === node)?.Status;
  const logOf = (node: string): string => readFileSync(join(cluster.node(node).dir, "agent.log"), "utf8");
  const signal = (node: string, pid: number, name: string) => cluster.onHost(node, "kill", `-${name}`, String(pid));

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
  const isFound = (node: string) =>
    eventually("there is a finding", 15_000, () => findings().includes(`Two hosts have the identity of ${node}`));

  const stopAgent = async (node: string): Promise<void> => {
    signal(node, cluster.agentPid(node), "TERM");
    await eventually("the agent has ended", 10_000, () => cluster.agentPid(node) === 0);
  };

  const copyDisk = (from: string): void => {
    const data = (node: string): string => join(cluster.node(node).dir, "data");
    rmSync(data(SPARE), { recursive: true, force: true });
    execFileSync("cp", ["-a", data(from), data(SPARE)]);
  };

  const refusedAgain = async (): Promise<void> => {
    const refusals = (): number => logOf(SPARE).split("another host has the same identity").length;
    const before = refusals();
    await eventually("the copy is refused", 15_000, () => refusals() > before + 1);
  };

  it("of a manager neither gets its place in the quorum, nor demotes it by leaving", async () => {
    copyDisk("node2");
    await cluster.startAgent(SPARE, `--advertise-addr=${ip(SPARE)}`);
    await isFound("node2");
    expect(cluster.managerPid(SPARE)).to.equal(0);
    at(SPARE, "cluster", "leave", "--force");
    expect(inspect("node2", "{{.Spec.Role}} {{.ManagerStatus.Addr}}")).to.equal(`manager ${ip("node2")}:2377`);
    expect(statusOf("node2")).to.equal("Ready");
    await stopAgent(SPARE);
  });

  it("that seems to be on the original's host gives up the key of the tunnels when it is refused", async () => {
    const keyOf = (node: string): string => cluster.onHost(node, "wg", "show", "tswg0", "public-key");
    cluster.onHost(SPARE, "sysctl", "-q", "net.ipv4.conf.all.arp_ignore=1", "net.ipv4.conf.all.arp_announce=2");
    cluster.onHost(SPARE, "ip", "addr", "add", ip(WORKER), "dev", "lo");
    copyDisk(WORKER);
    await cluster.startAgent(SPARE, `--hostname=${WORKER}`);
    await eventually("the copy replaces its key", 30_000, () => logOf(SPARE).includes("replacing the key"));
    await eventually("its link has the new one", 15_000, () => keyOf(SPARE) !== keyOf(WORKER));
    await eventually("the original's tunnels answer", 30_000, () => at("node1", "net", "tunnels"));
    await stopAgent(SPARE);
    cluster.onHost(SPARE, "ip", "addr", "del", `${ip(WORKER)}/32`, "dev", "lo");
    await eventually("no finding is left", 60_000, () => !findings().includes("Two hosts"));
  });

  it("of a worker that is stalled and down is refused, and is a finding and an event", async () => {
    const pid = cluster.agentPid(WORKER);
    signal(WORKER, pid, "STOP");
    await eventually("the worker is down", 20_000, () => statusOf(WORKER) === "Down");
    copyDisk(WORKER);
    const vpnKey = join(cluster.node(SPARE).dir, "data", "vpn-key");
    writeFileSync(vpnKey, newWireGuardKey());
    await cluster.startAgent(SPARE, `--hostname=${WORKER}`);
    await isFound(WORKER);
    expect(existsSync(vpnKey)).to.equal(false);
    expect(findings()).to.contain(`The node is at ${ip(WORKER)}. The host at ${ip(SPARE)}`);
    expect(at("node1", "events", "--since", "5m", "--until", "0s")).to.contain(`the other host at ${ip(SPARE)}`);
    signal(WORKER, pid, "CONT");
    await eventually("the worker is back", 15_000, () => statusOf(WORKER) === "Ready");
  });

  it("stays refused while the original's agent restarts and the leader changes", async () => {
    await eventually("the copy has its own address", 15_000, () => logOf(SPARE).includes(`"link":"eth0"`));
    const keyOf = (node: string): string => cluster.onHost(node, "wg", "show", "tswg0", "public-key");
    expect(keyOf(SPARE)).not.to.equal(keyOf(WORKER));
    await stopAgent(WORKER);
    const leader = nodes().find(({ ManagerStatus }) => ManagerStatus === "Leader")!.Hostname!;
    signal(leader, cluster.managerPid(leader), "KILL");
    await refusedAgain();
    await cluster.startAgent(WORKER);
    await eventually("the original has a session", 15_000, () => /active/.test(at(WORKER, "info")));
    await eventually("all are ready", 15_000, () => allOf(nodes(), ({ Status }) => Status === "Ready"));
    expect(inspect(WORKER, "{{.Status.Addr}}")).to.equal(ip(WORKER));
    expect(logOf(WORKER)).not.to.contain("same identity");
  });

  it("becomes the node when a user accepts it, and the findings end", async () => {
    const accept = ["node", "update", "--accept-host", ip(SPARE), WORKER];
    expect(refused(cluster, "node1", ...accept)).to.contain("is still ready");
    await cluster.kill(WORKER);
    cluster.setLink(WORKER, false);
    await eventually("the worker is down", 20_000, () => statusOf(WORKER) === "Down");
    await refusedAgain();
    expect(findings()).to.contain(accept.join(" "));
    at("node1", ...accept);
    await eventually("the copy is the node", 15_000, () => inspect(WORKER, "{{.Status.Addr}}") === ip(SPARE));
    await eventually("no finding is left", 30_000, () => !findings().includes("Two hosts"));
    await eventually("its tunnels answer", 30_000, () => at("node1", "net", "tunnels"));
  });
});
