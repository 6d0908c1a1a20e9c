import { expect } from "chai";
import { createState } from "#control-plane/state/state.ts";
import { commitTo } from "#control-plane/state/testing/commit.ts";
import type { State, Tx } from "#control-plane/state/types.ts";
import { Cluster, Node, NodeDescription, Service, SharedFile, Task } from "#proto/gen/types.ts";
import { CLUSTER_VERSION, PREVIOUS_VERSION } from "#proto/versions.ts";
import { checkNodeVersion, requireVersions } from "./cluster-version.ts";

/** As if this release had added them. */
const ADDED = ["table.file", "ServiceSpec.task.container.groups"];

const clusterOf = (requiredVersion: number, nodes: Record<string, number> = {}): State => {
  const state = createState();
  commitTo(state, (tx) => {
    tx.put("cluster", Cluster.fromPartial({ id: "c", requiredVersion }));
    for (const [id, clusterVersion] of Object.entries(nodes))
      tx.put("node", Node.fromPartial({ id, description: { hostname: id, clusterVersion } }));
  });
  return state;
};

const writing = (state: State, write: (tx: Tx) => void) => () => {
  const tx = state.begin();
  write(tx);
  requireVersions(tx, state, ADDED);
};

const service = (groups: string[]) => (tx: Tx) =>
  tx.put(
    "service",
    Service.fromPartial({ id: "s", spec: { annotations: { name: "web" }, task: { container: { groups } } } }),
  );
const container = (tx: Tx) =>
  tx.put("task", Task.fromPartial({ id: "t", name: "box", spec: { container: { groups: ["adm"] } } }));
const secret = (tx: Tx) =>
  tx.put("file", SharedFile.fromPartial({ id: "f", spec: { annotations: { name: "key" }, secret: true } }));

describe("a mixed cluster", () => {
  it("refuses new tables and settings with the names of the nodes that are behind", () => {
    const state = clusterOf(PREVIOUS_VERSION, { a: CLUSTER_VERSION, b: PREVIOUS_VERSION });
    const needed = `cluster version ${CLUSTER_VERSION} is needed for`;
    expect(writing(state, secret)).to.throw(`secret key: ${needed} it, and these nodes are behind: b. Upgrade them`);
    expect(writing(state, service(["adm"]))).to.throw(`service web: ${needed} task.container.groups, and`);
    expect(writing(state, container)).to.throw(`container box: ${needed} task.container.groups, and`);
    expect(writing(state, service([]))).not.to.throw();
  });

  it("accepts them only when the previous release can't return", () => {
    const nodes = { a: CLUSTER_VERSION };
    expect(writing(clusterOf(PREVIOUS_VERSION, nodes), secret)).to.throw("the leader has not finished the upgrade");
    expect(writing(clusterOf(CLUSTER_VERSION, nodes), secret)).not.to.throw();
  });

  it("admits nodes of the previous release until the upgrade has ended, and no older ones", () => {
    const admitting = (required: number, description: Partial<NodeDescription>) => () =>
      checkNodeVersion(clusterOf(required), NodeDescription.fromPartial(description));
    expect(admitting(PREVIOUS_VERSION, { clusterVersion: PREVIOUS_VERSION })).not.to.throw();
    expect(admitting(PREVIOUS_VERSION, { clusterVersion: 18 })).to.throw("this node has cluster version 18, but");
    expect(admitting(PREVIOUS_VERSION, { engineVersion: "0.1.0" })).to.throw("Upgrade tswarm on this node");
    expect(admitting(CLUSTER_VERSION, { clusterVersion: PREVIOUS_VERSION })).to.throw("Upgrade tswarm on this node");
  });
});
