import { expect } from "chai";
import { encodeNetworksInSteps } from "#control-plane/nodes/dispatcher/encode-views.ts";
import { createFakeCluster, makeNetwork, makeSpec, setSpec } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { type Assignment, Assignments, type NetworkItems } from "#proto/gen/dispatcher.ts";
import { Subnet } from "#proto/gen/types.ts";
import { PART_ITEMS } from "./network-table.ts";
import { createNodeViews } from "./node-views.ts";
import { applyChanges, nodeView } from "./testing/node-view.ts";

const REPLICAS = 4_500;

describe("the items of a large network", () => {
  const cluster = createFakeCluster(1, 3);
  before(() => {
    cluster.commit((tx) => {
      const network = makeNetwork("wide");
      tx.put("network", {
        ...network,
        subnets: [Subnet.fromPartial({ subnet: "10.64.0.0/16", gateway: "10.64.0.1" })],
      });
      setSpec(tx, "web", makeSpec("web", REPLICAS, { networks: [{ target: "wide" }] }));
    });
    cluster.control();
  });

  /** The views of a new leader. */
  const setup = () => {
    const views = createNodeViews(cluster.state);
    cluster.state.watch((batch) => void views.update(batch));
    /** Checks that a node has the right view after it has applied these parts. */
    const expectComplete = (nodeId: string, networks: NetworkItems[]): void => {
      const view = new Map<string, Assignment>();
      applyChanges(view, { put: [], remove: [], networks });
      const wanted = [...nodeView(cluster.state, nodeId)].filter(([key]) =>
        ["wide", "tunnels"].includes(key.split("/")[1]!),
      );
      expect(Object.fromEntries(view)).to.deep.equal(Object.fromEntries(wanted));
    };
    return { views, expectComplete };
  };

  const removeTasks = (): void =>
    cluster.commit((tx) => {
      const tasks = cluster.tasks();
      for (const { id } of [tasks[0]!, tasks.at(-1)!]) tx.delete("task", id);
    });

  it("are computed in several steps, between which they may change", () => {
    const { views, expectComplete } = setup();
    views.subscribe("n1");
    let steps = 1;
    for (; !views.buildNetworks("n1"); steps++) removeTasks();
    expect(steps).to.equal(3);
    expectComplete("n1", views.readNetworks("n1"));
  });

  it("are encoded in several steps, and only for the first node", () => {
    const { views } = setup();
    const stepsFor = (nodeId: string): number => {
      views.subscribe(nodeId);
      const networks = views.readNetworks(nodeId);
      for (const { put } of networks) expect(put.length).to.be.at.most(PART_ITEMS);
      return [...encodeNetworksInSteps({ ...Assignments.fromPartial({}), networks })].length;
    };
    expect(stepsFor("n1")).to.be.at.least(REPLICAS / PART_ITEMS);
    expect(stepsFor("n2")).to.equal(1);
  });

  it("are not collected again for the next node after a few changes", () => {
    const { views, expectComplete } = setup();
    for (const nodeId of ["n1", "n2"]) views.subscribe(nodeId);
    const first = views.readNetworks("n1");
    removeTasks();
    expect(views.newItems("n2")).to.be.within(1, 4);
    const second = views.readNetworks("n2");
    const ofNetwork = (parts: NetworkItems[]) => parts.filter(({ networkId }) => networkId === "wide");
    expect(ofNetwork(second).slice(0, -1)).to.have.ordered.members(ofNetwork(first));
    expectComplete("n2", second);
  });
});
