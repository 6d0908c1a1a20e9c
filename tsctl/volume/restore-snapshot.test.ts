import { expect } from "chai";
import { RolloutPhase, ServiceRollout } from "#proto/gen/control.ts";
import { NodeState, RestorePhase, Service, VolumeRestore } from "#proto/gen/types.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

describe("tsctl volume restore --snapshot", () => {
  for (const [when, specVersion, code] of [
    ["before", 3, 0],
    ["during", 4, 1],
  ])
    it(`exits with ${code} if an update was rolled back ${when} the command`, async () => {
      const service = Service.fromPartial({ id: "s", specVersion: 3, spec: { annotations: { name: "db" } } });
      const restore = VolumeRestore.fromPartial({ id: "r", phase: RestorePhase.RESTORE_CLEANING, serviceIds: ["s"] });
      const list = async () => ({ backups: [], restores: [restore] });
      const control = {
        restoreVolume: list,
        listBackups: list,
        listServices: async () => ({ services: [{ service }] }),
        getService: async () => ({ service: { ...service, specVersion } }),
        async *watch() {
          yield { version: 1, events: [] };
        },
        async *followService() {
          yield ServiceRollout.fromPartial({ phase: RolloutPhase.ROLLOUT_ROLLED_BACK });
        },
      };
      const result = await tsctl(new FakeCluster(), "volume restore --snapshot latest data".split(" "), { control });
      expect([result.code, result.err.includes("was rolled back")]).to.eql([code, code === 1]);
    });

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
