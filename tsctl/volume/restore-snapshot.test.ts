import { expect } from "chai";
import { NodeState, RestorePhase, VolumeRestore } from "#proto/gen/types.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

describe("tsctl volume restore --snapshot", () => {
  it("says if the former files are on a node that is down", async () => {
    const cluster = new FakeCluster();
    const [node] = cluster.nodes;
    const phase = RestorePhase.RESTORE_CLEANING;
    const restore = VolumeRestore.fromPartial({ id: "r", phase, keptAs: "replaced", replacedNodeIds: [node.id] });
    const list = async () => ({ backups: [], restores: [restore] });
    async function* watch() {
      yield { version: 1, events: [] };
    }
    const control = { restoreVolume: list, listBackups: list, watch };
    const run = async () => (await tsctl(cluster, "volume restore --snapshot latest data".split(" "), { control })).err;
    expect(await run()).to.include("The former files are kept.");
    node.status.state = NodeState.NODE_DOWN;
    expect(await run())
      .to.include("on node-1, which is down")
      .and.not.to.include("To go back");
  });
});
