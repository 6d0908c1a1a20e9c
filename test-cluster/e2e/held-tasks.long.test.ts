// The commands for volumes end, also if a task can't be stopped or started again as usual.

import { expect } from "chai";
import { folderStorage } from "#test-cluster/e2e/backup-storage.ts";
import { exec, list, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/netns/cluster.ts";

describe("commands that stop the tasks of a volume", function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  const at = (line: string): string => tsctl(cluster.node("node1"), ...line.split(" "));
  const tasks = (service: string) => list(cluster, "node1", "service", "ps", service);
  const running = (service: string) => tasks(service).filter(({ CurrentState }) => CurrentState.startsWith("Running"));

  before(async () => {
    cluster = await startCluster("held", 173, 3, 1);
    const storage = folderStorage(cluster);
    at(`secret create restic ${storage.secretFile}`);
    at(`cluster update --backup-repository ${storage.url} --backup-secret restic`);
  });

  after(() => cluster?.down());

  it("drain a node with a deadline, although the move of its volume waits for another replica", () => {
    at("service create --name kv --replicas 2 --mount source=part,target=/data localhost/tools:1 sleep 1000");
    const [moved, missing] = running("kv");
    exec(cluster, moved.Name, "touch", "/data/mark");
    at(`node update --availability drain --wait ${missing.Node}`);
    at(`node update --availability drain --move-volumes --deadline 3s --wait --timeout 50s ${moved.Node}`);
    expect(running("kv")[0].Node).not.to.equal(moved.Node);
    expect(exec(cluster, moved.Name, "ls", "/data")).to.include("mark");
  });

  it("restore the volume of a task that runs only once", () => {
    at(
      "service create --name once --restart-condition none --mount source=data,target=/data localhost/tools:1 sleep 1000",
    );
    exec(cluster, "once.1", "touch", "/data/saved");
    at("backup now data");
    exec(cluster, "once.1", "rm", "/data/saved");
    at("volume restore --snapshot latest data");
    expect([tasks("once").length, running("once").length]).to.deep.equal([1, 0]);
    at("service update --force once");
    expect(exec(cluster, "once.1", "ls", "/data")).to.include("saved");
  });
});
