// The state is saved between its scheduled times, with the real restic.

import { expect } from "chai";
import { folderStorage, type Storage } from "#test-cluster/e2e/backup-storage.ts";
import { eventually, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

describe("the state of a cluster that has changed", function () {
  this.timeout(400_000);
  let cluster: TestCluster;
  let storage: Storage;
  const at = (line: string): string => tsctl(cluster.node("node1"), ...line.split(" "));
  const tagged = (tags: string) => JSON.parse(storage.restic("snapshots", "--no-lock", "--json", "--tag", tags)) ?? [];

  before(async () => {
    cluster = await startCluster("changed", 169, 1, 1);
    storage = folderStorage(cluster);
  });
  after(() => cluster?.down());

  it("is saved after a volume, and pushes out only snapshots of its own kind", async () => {
    at(`secret create restic ${storage.secretFile}`);
    at("service create --name db --mount type=volume,source=data,target=/data localhost/tools:1 sleep infinity");
    at(
      `cluster update --backup-repository ${storage.url} --backup-secret restic --backup-schedule none --backup-images=false`,
    );
    at("backup now");
    const [{ id, tags }] = tagged("series=cluster");
    const extra = [...tags.filter((tag) => !tag.startsWith("created=")), "unscheduled=true"].join();
    for (let i = 10; i < 22; i++)
      await eventually("the repository is not locked", 60_000, () =>
        storage.restic("backup", "--tag", extra, "--time", `2020-01-01 00:00:${i}`, storage.secretFile),
      );

    tsctl(cluster.node("node1"), "cluster", "update", "--backup-schedule", "0 3 1 1 *");
    at("service update --label-add release=2 db");
    at("backup now data");
    await eventually("old snapshots are removed", 45_000, () => tagged("unscheduled=true").length < 12);
    expect(at("backup status")).not.to.include("outdated");
    expect(tagged("series=cluster,created=0").map((each) => each.id)).to.deep.equal([id]);
    expect(at("status")).to.include("only manager").and.not.to.include("make backups");
  });
});
