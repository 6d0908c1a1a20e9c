// Tests `--load-balancing` from the command line to the packets. The clients are a container on each node, and addresses of the switch.
import { expect } from "chai";
import { eventually, exec, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

const NUMBER = 44;
const NODES = ["node1", "node2"];
const SOURCES = Array.from({ length: 16 }, (_, i) => `192.168.${NUMBER}.${200 + i}`);
const CURL = ["curl", "-fsS", "-m", "5", "--noproxy", "*", "-H", "Connection: close"];

/** The different tasks that have answered, as "NODE-SLOT". */
const tasksIn = (answers: string): string[] => [...new Set(answers.match(/^\S+/gm))].sort();
const slotsOf = (tasks: readonly string[]): string => tasks.map((task) => task.split("-")[1]).join();

describe("load balancing", () => {
  let cluster: TestCluster;
  const at = (line: string): string => tsctl(cluster.node("node1"), ...line.split(" "));
  const onSwitch = (...command: string[]): string =>
    run("ip", ["netns", "exec", cluster.layout.switchNetns, ...command]);
  const byPort = (source: string, nodes: readonly string[], count: number): string[] =>
    tasksIn(
      onSwitch(...CURL, "--interface", source, ...nodes.map((node) => `${cluster.node(node).ipv4}:8080/[1-${count}]`)),
    );
  const byName = (node: string): string[] =>
    tasksIn(["-4", "-6"].map((family) => exec(cluster, `on-${node}`, ...CURL, family, "web/[1-20]")).join(""));
  const choices = (): string[] =>
    [...NODES.map(byName), ...SOURCES.map((source) => byPort(source, NODES, 2))].map(slotsOf);

  before(async () => {
    cluster = await startCluster("tswmethods", NUMBER, 2, 1);
    for (const source of SOURCES) onSwitch("ip", "addr", "add", `${source}/24`, "dev", "br0");
    at("network create --driver overlay --attachable --ipv6 app");
    for (const node of NODES)
      at(`run -d --name on-${node} --node ${node} --network app localhost/tools:1 sleep infinity`);
    const flags = "--hostname {{.Node.Hostname}}-{{.Task.Slot}} --load-balancing client-ip --update-parallelism 0";
    at(`service create --name web --network app --replicas 4 -p 8080:80 ${flags} localhost/web:1`);
  });
  after(() => cluster?.down());

  it("client-ip keeps each client at its replica over a restart of an agent, an update and scaling", async () => {
    await eventually("each client has one task", 10_000, () =>
      expect([...new Set(choices())]).to.have.members(["1", "2", "3", "4"]),
    );
    const first = choices();
    process.kill(cluster.agentPid("node2"), "SIGKILL");
    await eventually("the agent ends", 10_000, () => cluster.agentPid("node2") === 0);
    await cluster.startAgent("node2");
    await eventually("the clients have their tasks", 10_000, () => expect(choices()).to.deep.equal(first));
    at("service update --image localhost/web:2 --update-order start-first web");
    await eventually("the clients have their replicas", 10_000, () => expect(choices()).to.deep.equal(first));
    at("service scale web=5");
    await eventually("clients have moved only to the new replica", 10_000, () =>
      expect([...new Set(choices().filter((slot, i) => slot !== first[i]))]).to.deep.equal(["5"]),
    );
  });

  it("net why examines the task that the client gets", () => {
    const report = at("net why on-node1 web:80");
    expect(report).to.contain("client-ip");
    expect([...new Set(report.match(/(?<=web\.)\d/g))].join(), report).to.equal(slotsOf(byName("node1")));
  });

  it("local-first stays on a node while it has a task", async () => {
    const nodesFrom = (node: string): string =>
      [...new Set([...byName(node), ...byPort(SOURCES[0]!, [node], 40)].map((task) => task.split("-")[0]))].join();
    const leadsTo = (...nodes: string[]) =>
      eventually(`connections go to ${nodes}`, 10_000, () => expect(NODES.map(nodesFrom)).to.deep.equal(nodes));
    const tasks = (): string => at("service ps --quiet --filter desired-state=running web");
    const before = tasks();
    at("service update --load-balancing random web");
    await leadsTo("node1,node2", "node1,node2");
    at("service update --load-balancing local-first web");
    await leadsTo("node1", "node2");
    expect(tasks()).to.equal(before);
    at("service update --constraint-add node.hostname==node2 web");
    await leadsTo("node2", "node2");
  });
});
