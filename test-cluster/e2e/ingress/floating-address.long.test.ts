// Floating addresses with real agents. The client is the switch. The tests tell one story.
import { join } from "node:path";
import { expect } from "chai";
import { eventually, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { fixSwitchMac, nodesWith, setSwitched } from "#test-cluster/e2e/floating-lan.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import { createRouter } from "#test-cluster/release/hosts/outside.ts";

const [V4, V6] = ["192.168.40.50", "fd77:40::50"];

describe("floating addresses", function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  let holder = "";
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const setAddresses = (...addresses: string[]): string =>
    at("cluster", "update", ...addresses.flatMap((address) => ["--floating-address", address]));
  const get = (target: string, ...flags: string[]): string =>
    run("ip", [
      "netns",
      "exec",
      cluster.layout.switchNetns,
      "curl",
      "-fsSm1",
      "--noproxy",
      "*",
      ...flags,
      `http://${target}/`,
    ]);
  const findings = (): string => {
    try {
      return at("status");
    } catch (error) {
      return (error as { stdout: string }).stdout;
    }
  };

  /** Waits until each address is on one node other than `former`, and answers. */
  const served = async (former = ""): Promise<void> => {
    holder = await eventually(`a node other than "${former}" serves`, 10_000, () => {
      const holders = [V4, V6].map((address) => nodesWith(cluster, address));
      if (holders.some((nodes) => nodes.length !== 1 || nodes[0] === former)) throw new Error(JSON.stringify(holders));
      for (const target of [`${V4}:8080`, `[${V6}]:8080`, `${V4}:8081`]) get(target);
      return holders[0]![0];
    });
  };
  const shown = (): Promise<boolean> =>
    eventually("all managers are back, and name the holder", 10_000, () => {
      const status = at("cluster", "status");
      holder = nodesWith(cluster, V4)[0]!;
      return status.includes("3 of 3 voters") && status.includes(`${V4} on ${holder}`);
    });

  before(async () => {
    cluster = await startCluster("tswfloat", 40, 4, 3);
    fixSwitchMac(cluster);
    await createRouter(cluster);
    at(
      "service",
      "create",
      "--name",
      "web",
      "--mode",
      "global",
      "-p",
      "8080:80",
      "-p",
      `${V4}:8081:80`,
      "localhost/web:1",
    );
  });
  after(() => cluster?.down());

  it("says why nobody holds an address", async () => {
    setAddresses("192.168.40.254", "2001:db8:40::1");
    await eventually("the conflict is found", 10_000, () => findings().includes("02:00:00:00:00:fe"));
    expect(findings()).to.include("No node holds the floating address 2001:db8:40::1");
    expect(nodesWith(cluster, "192.168.40.254")).to.deep.equal([]);
  });

  it("serve published ports, and show their holder", async () => {
    setAddresses(V4, V6);
    await served();
    await shown();
    expect(at("events", "--since", "10m", "--until", "0s")).to.match(new RegExp(`acquire_address.*${V4}`));
    const socket = join(cluster.node(holder).dir, "run/metrics/metrics.sock");
    const metrics = cluster.onHost(holder, "curl", "-sS", "--unix-socket", socket, "http://localhost/metrics");
    expect(metrics).to.include(`tswarm_floating_address_held{address="${V4}"} 1`);
    expect(at("net", "doctor")).not.to.include(V4);
  });

  type Step = (node: string) => unknown;
  const signal =
    (name: string): Step =>
    (node) => {
      expect(cluster.agentPid(node)).to.be.above(0);
      process.kill(cluster.agentPid(node), name);
    };
  const restart: Step = async (node) => {
    await eventually("the agent has ended", 10_000, () => cluster.agentPid(node) === 0);
    await cluster.startAgent(node);
  };
  const setAvailability =
    (value: string): Step =>
    (node) =>
      at("node", "update", "--availability", value, node);
  const FAULTS: [string, Step, Step][] = [
    ["is cut off", (node) => setSwitched(cluster, node, false), (node) => setSwitched(cluster, node, true)],
    ["loses its carrier", (node) => cluster.setLink(node, false), (node) => cluster.setLink(node, true)],
    ["has a frozen agent", signal("SIGSTOP"), signal("SIGCONT")],
    ["has a killed agent", signal("SIGKILL"), restart],
    ["stops its agent", signal("SIGTERM"), restart],
    ["is drained", setAvailability("drain"), setAvailability("active")],
  ];
  for (const [what, inflict, repair] of FAULTS)
    it(`move away from a node that ${what}`, async () => {
      const former = holder;
      inflict(former);
      await served(former);
      await repair(former);
      await shown();
    });

  it("are removed with the setting, and come back with it", async () => {
    setAddresses("none");
    await eventually("they are gone", 5_000, () => [V4, V6].flatMap((each) => nodesWith(cluster, each)).length === 0);
    setAddresses(V4, V6);
    await served();
    for (const { name } of cluster.layout.nodes) expect(cluster.agentPid(name), name).to.be.above(0);
  });

  it("serve routes", async () => {
    at("service", "create", "--name", "shop", "-p", "shop.test:80/http", "localhost/web:1");
    for (const target of [V4, `[${V6}]`])
      await eventually(`the route answers at ${target}`, 10_000, () => get(target, "-H", "Host: shop.test"));
    await served();
  });

  it("move away from a node that leaves", async () => {
    tsctl(cluster.node(holder), "cluster", "leave", "--force");
    await served(holder);
  });
});
