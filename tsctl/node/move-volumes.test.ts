import { expect } from "chai";
import { Volume } from "#proto/gen/control.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

it("--move-volumes says in advance how many unused volumes it will move", async () => {
  const cluster = new FakeCluster();
  const volumes = Array.from({ length: 30 }, (_, i) =>
    Volume.fromPartial({ name: `old${i}`, nodeId: cluster.nodes[0].id }),
  );
  const control = {
    listVolumes: async () => ({ volumes: volumes.splice(0) }),
    moveVolume: async () => ({}),
    updateNode: async () => ({ warnings: [] }),
  };
  const { err } = await tsctl(cluster, "node update --availability drain --move-volumes node-1".split(" "), {
    control,
  });
  expect(err).to.include("30 of the 30 volumes");
});
