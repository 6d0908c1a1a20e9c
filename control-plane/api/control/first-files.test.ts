import { expect } from "chai";
import { finish } from "#base/testing/finish-steps.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { recordLoss } from "#control-plane/operations/volumes/volume-losses.ts";
import { DeployStackRequest } from "#proto/gen/control.ts";
import { PortMode, VolumeRecord } from "#proto/gen/types.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { volumeId } from "#proto/model/volume-records.ts";
import { CLUSTER_VERSION } from "#proto/versions.ts";
import { stackHandlers } from "./handlers/stacks.ts";

describe("volumes that begin with files of the user", () => {
  let c: ReturnType<typeof operatedCluster>;
  let api: ReturnType<typeof stackHandlers>;
  beforeEach(() => {
    c = operatedCluster(3);
    c.run((tx) => tx.put("cluster", { ...tx.cluster(), requiredVersion: CLUSTER_VERSION }));
    const writeInSteps = (_, operation, how) =>
      how?.isPlan ? finish(operation(c.state.begin(), c.ctx)) : c.run((tx) => finish(operation(tx, c.ctx)));
    api = stackHandlers({ state: c.state, writeInSteps }, {}, { now: () => c.ctx.now }, async () => new Map());
  });
  const service = (name, volumes, node, more) => {
    const mounts = volumes.map((source) => ({
      type: "volume",
      source,
      target: `/${source}`,
      labels: { [STACK_LABEL]: "s" },
    }));
    const placement = { constraints: node ? [`node.id==${node}`] : [] };
    return c.specOf(name, { task: { container: { mounts }, placement }, ...more });
  };
  const request = (services, volumes) =>
    DeployStackRequest.fromPartial({ name: "s", services, firstFiles: { volumes } });
  const placed = async (services, volumes = ["a", "b"]) =>
    (await api.planStack(request(services, volumes), {})).newVolumes.nodeIds;
  const deploy = (services, volumes = ["a", "b"]) => api.deployStack(request(services, volumes), {});
  const give = (nodeId, name) =>
    c.run((tx) => tx.put("volume", VolumeRecord.fromPartial({ id: volumeId(nodeId, name), nodeId, name })));
  const messageOf = (call) => call.then(() => "accepted").catch(({ message }) => message);

  it("get a node that all their services can have, and the tasks follow them", async () => {
    const services = [service("web", ["a", "b"]), service("worker", ["b"], "n3")];
    expect(await placed(services)).to.eql({ a: "n3", b: "n3" });
    expect(c.state.count("task")).to.equal(0);
    for (const name of ["a", "b"]) give("n3", name);
    await deploy(services);
    c.settle();
    expect(["web", "worker"].flatMap(c.running).map(({ nodeId }) => nodeId)).to.eql(["n3", "n3"]);
  });

  it("keep the stack from being deployed until all exist, and follow those that do", async () => {
    const services = [service("db", ["a", "b"])];
    give("n2", "a");
    expect(await messageOf(deploy(services))).to.include("no node has the first files of b");
    expect([c.state.count("service"), await placed(services)]).to.eql([0, { b: "n2" }]);
  });

  it("join a running replica, although it has the host port", async () => {
    const ports = [{ target: 80, published: 80, mode: PortMode.HOST }];
    give("n2", "a");
    await deploy([service("db", ["a"], "n2", { ports })], []);
    c.settle();
    expect(await placed([service("db", ["a", "b"], "", { ports })])).to.eql({ b: "n2" });
  });

  it("get a node for a service without replicas", async () =>
    expect(await placed([service("db", ["a"], "n2", { replicas: 0 })])).to.eql({ a: "n2" }));

  it("never take the place of lost data", async () => {
    c.run((tx) => recordLoss(tx, { volume: "a", service: "db", slot: 1, node: "gone", at: 1, snapshot: "" }));
    expect(await placed([service("db", ["a"])])).to.eql({});
  });

  it("are refused if no node can run their service", async () =>
    expect(await messageOf(placed([service("db", ["a"], "n9")]))).to.include("node.id==n9"));
});
