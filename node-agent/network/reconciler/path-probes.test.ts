import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import type { Outcome } from "#net/probe/outcome.ts";
import { emptyView, type View } from "#node-agent/cluster/session/view.ts";
import { startPathProbes } from "#node-agent/network/reconciler/path-probes.ts";
import { Endpoint } from "#proto/gen/dispatcher.ts";
import { Network, Task } from "#proto/gen/types.ts";
import { silentText } from "#proto/model/silent-path.ts";

const SELF = "192.0.2.1";

/**
 * This node has web.1 on the networks front and back, and shell on front. Other nodes have containers, given as
 * "name network node", which get the addresses 10.0.0.1, 10.0.0.2 and so on.
 */
const setup = (...others: string[]) => {
  const clock = createManualClock();
  const endpoints = others.map((text, i) => {
    const [taskName, networkId, node] = text.split(" ") as [string, string, string];
    const vtep = `192.0.2.${node}`;
    return Endpoint.fromPartial({
      taskId: taskName,
      taskName,
      networkId,
      serviceId: "s",
      vtep,
      ipv4: `10.0.0.${i + 1}`,
    });
  });
  /** How often all containers were looked at. */
  const cost = { walks: 0 };
  const mapOf = (known: readonly Endpoint[]): View["endpoints"] => {
    const map = new Map(known.map((endpoint) => [`${endpoint.networkId} ${endpoint.taskId}`, endpoint]));
    const values = () => {
      cost.walks++;
      return Map.prototype.values.call(map);
    };
    return Object.assign(map, { values });
  };
  let view: View = {
    ...emptyView,
    endpoints: mapOf(endpoints),
    networks: new Map(
      ["front", "back"].map((id) => [id, Network.fromPartial({ id, spec: { annotations: { name: id } } })]),
    ),
  };
  const on = (...networks: string[]) => networks.map((networkId) => ({ networkId }));
  const tasks = [
    Task.fromPartial({ id: "t1", name: "web.1", attachments: on("front", "back") }),
    Task.fromPartial({ id: "t2", name: "shell", attachments: on("front") }),
  ];
  const pings: string[] = [];
  /** Whether packets to this container, from this task, are lost. */
  const fault: { outcomeOf: (container: Endpoint, taskId: string) => Outcome } = { outcomeOf: () => "answered" };
  const probes = startPathProbes({
    ...{ clock, logger: silentLogger, view: () => view, nodeAddress: () => SELF, tasks: () => tasks },
    async ping(taskId, address) {
      const container = endpoints.find(({ ipv4 }) => ipv4 === address)!;
      pings.push(container.taskName);
      return { outcome: fault.outcomeOf(container, taskId) };
    },
  });
  const objects = () =>
    probes.problems().map((problem) => silentText(problem, problem.network!, `node ${problem.node}`));
  const remove = (name: string): void => {
    view = { ...view, endpoints: mapOf([...view.endpoints.values()].filter(({ taskName }) => taskName !== name)) };
  };
  /** Gives all containers back that were removed. */
  const restore = (): void => {
    view = { ...view, endpoints: mapOf(endpoints) };
  };
  return { clock, pings, fault, probes, objects, cost, remove, restore, tasks };
};

describe("the pings between nodes", () => {
  it("go to each container of other nodes in turn, on networks of this node's containers", async () => {
    const { clock, pings } = setup("db.1 back 2", "db.2 back 2", "own front 1", "far other 2");
    await clock.pass(10_000);
    expect(pings.slice(0, 4)).to.deep.equal(["db.1", "db.2", "db.1", "db.2"]);
  });

  it("look at all containers only after a change, and forget those that have ended", async () => {
    const { clock, pings, fault, objects, cost, remove } = setup("db.1 back 2", "db.2 back 2");
    await clock.pass(60_000);
    expect(cost.walks).to.equal(1);
    fault.outcomeOf = ({ taskName }) => (taskName === "db.2" ? "timeout" : "answered");
    await clock.pass(30_000);
    expect(objects()).to.deep.equal(["container db.2"]);
    remove("db.2");
    cost.walks = 0;
    pings.length = 0;
    await clock.pass(60_000);
    expect([objects(), new Set(pings), cost.walks]).to.deep.equal([[], new Set(["db.1"]), 1]);
  });

  it("are not sent from a new container, which other nodes may not know yet", async () => {
    const { clock, fault, tasks } = setup("db.1 back 2");
    const senders: Set<string> = new Set();
    fault.outcomeOf = (_container, taskId) => {
      senders.add(taskId);
      return "answered";
    };
    tasks.push({ ...tasks[0]!, id: "new" });
    await clock.pass(9_000);
    expect([...senders]).to.deep.equal(["t1"]);
    await clock.pass(20_000);
    expect([...senders]).to.deep.equal(["t1", "new"]);
  });

  it("are not sent to a new container, which this node's kernel may not know yet", async () => {
    const { clock, pings, remove, restore } = setup("db.1 back 2", "db.2 back 2");
    remove("db.2");
    await clock.pass(5_000);
    restore();
    await clock.pass(9_000);
    expect(pings).to.include("db.1").and.not.include("db.2");
    await clock.pass(20_000);
    expect(pings).to.include("db.2");
  });

  it("know all containers of a silent node as out of reach, and single ones that have stopped answering", async () => {
    const many = [1, 2, 3, 4, 5].map((slot) => `db.${slot} back 2`);
    const { clock, fault, probes } = setup(...many, "api.1 back 3", "api.2 back 3", "shy back 3");
    const silent = () => probes.silent().map(({ name }) => name);
    fault.outcomeOf = ({ taskName }) => (taskName === "shy" ? "timeout" : "answered");
    await clock.pass(60_000);
    expect(silent()).to.deep.equal([]);
    fault.outcomeOf = ({ taskName }) => (taskName === "api.1" ? "answered" : "timeout");
    await clock.pass(30_000);
    expect(silent()).to.have.members(["db.1", "db.2", "db.3", "db.4", "db.5", "api.2"]);
    fault.outcomeOf = () => "answered";
    await clock.pass(4_000);
    expect(silent()).to.deep.equal([]);
  });

  it("report a node once, whatever the number of its containers and networks", async () => {
    const { clock, fault, probes } = setup("db.1 back 2", "db.2 back 2", "proxy.1 front 2", "db.3 back 3");
    await clock.pass(10_000);
    expect(probes.problems()).to.deep.equal([]);
    fault.outcomeOf = ({ vtep }) => (vtep === "192.0.2.2" ? "timeout" : "answered");
    await clock.pass(5_000);
    expect(probes.problems()).to.deep.equal([]);
    await clock.pass(25_000);
    expect(probes.problems()).to.deep.equal([
      { scope: "node", node: "192.0.2.2", network: undefined, from: "web.1", to: "db.1", silent: 3 },
    ]);
    fault.outcomeOf = () => "answered";
    await probes.recheck();
    expect(probes.problems()).to.deep.equal([]);
    expect(probes.counts().answered).to.be.above(3);
    expect(probes.counts().unanswered).to.be.above(3);
  });

  it("report one problem if no other node answers", async () => {
    const { clock, fault, objects } = setup("db.1 back 2", "db.2 back 3");
    fault.outcomeOf = () => "unreachable";
    await clock.pass(30_000);
    expect(objects()).to.deep.equal(["all other nodes"]);
  });

  it("report a network or a container if the rest of the node answers", async () => {
    const { clock, fault, objects } = setup("db.1 back 2", "proxy.1 front 2", "proxy.2 front 2");
    await clock.pass(20_000);
    fault.outcomeOf = ({ networkId }) => (networkId === "back" ? "timeout" : "answered");
    await clock.pass(30_000);
    expect(objects()).to.deep.equal(["network back on node 192.0.2.2"]);
    fault.outcomeOf = ({ taskName }) => (taskName === "proxy.2" ? "timeout" : "answered");
    await clock.pass(30_000);
    expect(objects()).to.deep.equal(["container proxy.2"]);
  });

  it("don't report containers that refuse pings, and firewalls in containers of this node", async () => {
    const { clock, fault, objects } = setup("proxy.1 front 2", "proxy.2 front 2");
    fault.outcomeOf = ({ taskName }, taskId) => {
      if (taskId === "t2") return "blocked";
      return taskName === "proxy.2" ? "timeout" : "answered";
    };
    await clock.pass(60_000);
    expect(objects()).to.deep.equal([]);
  });
});
