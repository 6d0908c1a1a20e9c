// An update that only an obstacle has paused continues when that is gone.
import { expect } from "chai";
import { eventually, list, refused, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { recordedEvents } from "#test-cluster/e2e/serving-replicas.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const PORT = "mode=host,published=8099,target=80";

describe("an update that needs the host port of another service", function () {
  this.timeout(240_000);
  let cluster: TestCluster;
  const at = (line: string): string => tsctl(cluster.node("node1"), ...line.split(" "));
  const taskIds = () =>
    list(cluster, "node1", "service", "ps", "--filter", "desired-state=running", "green").map(({ ID }) => ID);
  const state = (): string => JSON.parse(at("service inspect green"))[0].updateStatus.state;
  const answer = (): string =>
    cluster.onHost("node1", "curl", "-sS", "--noproxy", "*", "-m", "5", `http://${cluster.node("node1").ipv4}:8099/`);

  before(async () => {
    cluster = await startCluster("resumed", 197, 1, 1);
    at(`service create --name blue --publish ${PORT} localhost/web:1`);
    at("service create --name green localhost/web:2");
  });
  after(() => cluster?.down());

  it("is paused, keeps the old task, and says that it will continue", async () => {
    const before = taskIds();
    at(`service update -d --publish-add ${PORT} green`);
    await eventually("the update is paused", 30_000, () => state() === "paused");
    expect(taskIds()).to.have.length(1).and.eql(before);
    expect(answer()).to.include(" 1 ");
    for (const text of [refused(cluster, "node1", "service", "wait", "green"), at("describe service green")])
      expect(text).to.match(/8099.*continues by itself/);
  });

  it("continues when that service is removed", async () => {
    at("service rm blue");
    await eventually("the update continues", 10_000, () => state() !== "paused");
    at("service wait green");
    expect(answer()).to.include(" 2 ");
    const events = recordedEvents(cluster).filter(({ name }) => name === "green");
    expect(events.map(({ kind }) => kind)).to.eql(
      ["create", "update", "update_paused", "update_started", "update_completed"].map((action) => `service ${action}`),
    );
    expect(events[3]!.reason).to.include("its obstacle is gone");
  });
});
