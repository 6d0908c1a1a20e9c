import { expect } from "chai";
import { refused, running } from "#control-plane/operations/testing/container-fixture.ts";
import { cluster, commit, joins } from "#control-plane/operations/testing/network-fixture.ts";
import type { State } from "#control-plane/state/types.ts";
import { CreateVolumeRequest, NodeChoice } from "#proto/gen/control.ts";
import { NodeAvailability, NodeState, VolumeLoss, VolumeRecord } from "#proto/gen/types.ts";
import { volumeId } from "#proto/model/volume-records.ts";
import { nodeForContainer, nodeForVolume } from "./volume-node.ts";

const { NODE_CHOSEN, NODE_PREFERRED, NODE_IMPLIED } = NodeChoice;
const NFS = { type: "nfs", device: ":/export" };

describe("the node of a command that names volumes", () => {
  let state: State;
  const record = (nodeId: string, name: string, more = {}): void =>
    commit(state, (tx) =>
      tx.put("volume", VolumeRecord.fromPartial({ id: volumeId(nodeId, name), nodeId, name, ...more })),
    );
  const lose = (volume: string, holdsTasks = true): void =>
    commit(state, (tx) => tx.put("loss", VolumeLoss.fromPartial({ id: volume, volume, node: "delta", holdsTasks })));
  const run = (given: (string | object)[], nodeChoice = NODE_PREFERRED, byWorker = false): string => {
    const mounts = given.map((each) => (typeof each === "string" ? { type: "volume", source: each } : each));
    return nodeForContainer(state, running("box", [], { nodeChoice, spec: { container: { mounts } } }), byWorker);
  };
  const create = (name: string, nodeChoice = NODE_PREFERRED, more = {}): string =>
    nodeForVolume(state, CreateVolumeRequest.fromPartial({ name, node: "alpha", nodeChoice, ...more }), false);

  beforeEach(() => {
    state = cluster();
    joins(state, "node2", "beta");
    joins(state, "node3", "gamma");
    record("node2", "data");
    record("node3", "far");
    for (const node of ["node2", "node3"]) record(node, "twice");
  });

  it("is the one that has them", () => {
    expect([run(["data"]), run(["new", "data"]), run(["twice", "far"])]).to.eql(["node2", "node2", "node3"]);
    expect(create("data")).to.equal("node2");
  });

  it("stays for new volumes, for those of a server, and if the user has chosen it", () => {
    const ofServer = { type: "volume", source: "data", driverOpts: NFS };
    expect([run(["new"]), run([ofServer]), run(["data", "twice"], NODE_CHOSEN)]).to.eql(Array(3).fill("alpha"));
    const created = [create("new"), create("data", NODE_IMPLIED, { driverOpts: NFS }), create("data", NODE_CHOSEN)];
    expect(created).to.eql(Array(3).fill("alpha"));
  });

  it("is not guessed", () => {
    for (const attempt of [() => run(["twice"]), () => create("twice")])
      expect(refused(attempt)).to.include({
        reason: "twice is on several nodes: beta and gamma",
        remedy: "Choose one with --node",
      });
    expect(refused(() => run(["data", "far"])).reason).to.equal("data is on beta, but far is on gamma");
  });

  it("is not left with a bind mount, which would mean other files", () => {
    const bind = { type: "bind", source: "/root/archives", readOnly: true };
    expect(refused(() => run(["data", bind])).remedy).to.include("add --node beta");
    expect(run(["new", bind])).to.equal("alpha");
  });

  it("is not another one while it can't take the container", () => {
    const node = state.get("node", "node2")!;
    commit(state, (tx) => tx.put("node", { ...node, spec: { ...node.spec!, availability: NodeAvailability.DRAIN } }));
    expect(refused(() => run(["data"])).remedy).to.include("tsctl node update --availability active beta");
    const down = { ...node.status!, state: NodeState.NODE_DOWN };
    commit(state, (tx) => tx.put("node", { ...tx.get("node", "node2")!, status: down }));
    expect(refused(() => run(["data"])).reason).to.equal("data is on beta, which is not ready");
  });

  it("must have them if the command can't go elsewhere", () => {
    for (const attempt of [() => run(["data"], NODE_IMPLIED), () => create("data", NODE_IMPLIED)])
      expect(refused(attempt).remedy).to.include("tsctl volume create --node alpha data");
    expect(refused(() => run(["data"], NODE_PREFERRED, true)).reason).to.equal(
      "data is on another node, and would be empty on alpha",
    );
    record([...state.all("node")].find(({ description }) => description?.hostname === "alpha")!.id, "twice");
    expect([run(["twice"], NODE_IMPLIED), run(["twice"], NODE_PREFERRED, true)]).to.eql(["alpha", "alpha"]);
  });

  it("may be a further one for a Compose project, unless the volume is a stack's", () => {
    const labels = { "com.docker.compose.project": "shop" };
    expect(create("data", NODE_IMPLIED, { labels })).to.equal("alpha");
    record("node2", "shop_data", { stack: "shop" });
    expect(refused(() => create("shop_data", NODE_IMPLIED, { labels })).code).to.equal("conflict");
  });

  it("gets no empty volume in the place of a lost one, except for its restore", () => {
    lose("gone");
    expect(refused(() => run(["gone"])).remedy).to.include("tsctl volume accept-loss gone");
    expect(create("gone")).to.equal("alpha");
    lose("replaced", false);
    expect(run(["replaced"])).to.equal("alpha");
  });

  it("is not that of another replica when the volume of one is lost", () => {
    lose("data");
    for (const attempt of [() => run(["data"]), () => create("data")])
      expect(refused(attempt).reason).to.equal("data is on beta, and another one was lost with delta");
  });
});
