import { expect } from "chai";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { MoveVolumeRequest, Volume } from "#proto/gen/control.ts";
import { MovePhase, NodeAvailability, ServiceMode, VolumeRecord } from "#proto/gen/types.ts";
import { moveVolume, refuseIfMoving } from "./begin.ts";
import { afterFailure, afterLoss, stableAt, stopTasks, switchCopies } from "./phases.ts";

let c: ReturnType<typeof operatedCluster>;
const using = (names, more = {}) => ({
  ...more,
  task: {
    ...more.task,
    container: { mounts: names.map((source) => ({ type: "volume", source, target: `/${source}` })) },
  },
});
const report = (id, volumes, volumeOwners = []) =>
  c.changeNode(id, (node) => ({ ...node, description: { ...node.description, volumes, volumeOwners } }));
const found = () =>
  [...c.state.all("node")].flatMap(({ id, description }) =>
    description.volumes.map((name) => Volume.fromPartial({ name, nodeId: id, hostname: id })),
  );
const begin = (request) =>
  c.run((tx) => moveVolume(tx, c.ctx, MoveVolumeRequest.fromPartial({ name: "data", ...request }), found()));
const move = () => [...c.state.all("move")].at(-1);
const step = (next) => {
  c.run((tx) => tx.put("move", next(tx, move())));
  c.settle();
};
const stop = () => step((tx, now) => stopTasks(tx, c.ctx, now));
const nodesOf = (name) =>
  c
    .running(name)
    .sort((a, b) => a.slot - b.slot)
    .map(({ nodeId }) => nodeId);

describe("the phases of a move", () => {
  it("go through the leader after three interruptions", () => {
    const interrupt = (before) => afterFailure(before, "lost", true);
    const twice = interrupt(interrupt(begin({ to: "n2" })));
    expect([twice.isRelayed, interrupt(twice).isRelayed]).to.deep.equal([false, true]);
  });

  beforeEach(() => {
    c = operatedCluster(3);
    report("n1", ["data", "wal"]);
    c.create("db", using(["data", "wal"]));
    c.settle();
  });

  it("stop the task only after the copy, start none until the switch, and then use the new copy", () => {
    const [task] = c.running("db");
    expect(begin({ to: "n2" }).volumes).to.deep.equal(["data", "wal"]);
    expect(begin({ to: "n2" }).id).to.equal(move().id);
    expect(() => begin({ to: "n1" })).to.throw(/being moved/);
    expect(() => refuseIfMoving(c.state, "data", "n1")).to.throw(/being moved/);
    c.settle();
    expect(c.running("db").map(({ id }) => id)).to.deep.equal([task.id]);
    stop();
    report("n2", ["data", "wal"]);
    c.settle();
    expect([nodesOf("db"), c.live("db")[0].status.error]).to.satisfy(
      ([nodes, error]) => nodes.length === 0 && /being moved to n2/.test(error),
    );
    step(switchCopies);
    expect(nodesOf("db")).to.deep.equal(["n2"]);
    expect(stableAt(c.state, move())).to.equal(c.running("db")[0].meta.updatedAt + 5_000);
    expect(() => begin({ cancel: true })).to.throw(/may have written/);
  });

  it("return to the original after a failure, although the destination has adopted its copy, and give up after three stops", () => {
    begin({ to: "n2" });
    report("n2", ["data", "wal"]);
    for (const phase of [MovePhase.MOVE_COPYING, MovePhase.MOVE_COPYING, MovePhase.MOVE_CANCELLING]) {
      stop();
      step((_, now) => afterFailure(now, "lost", true));
      expect([move().phase, nodesOf("db")]).to.deep.equal([phase, ["n1"]]);
    }
    expect(begin({ from: "n1", to: "n3" }).toNodeId).to.equal("n3");
  });

  it("don't switch to a copy that is not reported, and fall back to the original if the new one is removed", () => {
    begin({ to: "n2" });
    stop();
    expect(switchCopies(c.state, move()).phase).to.equal(MovePhase.MOVE_COPYING);
    report("n2", ["data", "wal"]);
    c.run((tx) => tx.put("move", switchCopies(tx, move())));
    report("n2", []);
    c.settle();
    expect([nodesOf("db"), afterLoss(c.state, move()).phase]).to.deep.equal([["n1"], MovePhase.MOVE_FAILED]);
  });

  describe("after the switch", () => {
    const record = (nodeId, more) => {
      c.changeNode(nodeId, (node) => ({ ...node, hasVolumeRecords: true }));
      for (const name of ["data", "wal"]) {
        const fields = { id: `${nodeId}/${name}`, nodeId, name, owners: [{ volume: name, service: "db", slot: 1 }] };
        const meta = c.state.get("volume", fields.id)?.meta;
        c.run((tx) => tx.put("volume", VolumeRecord.fromPartial({ ...fields, meta, createdAt: 1, ...more })));
      }
    };
    beforeEach(() => {
      begin({ to: "n2" });
      stop();
      record("n1");
      record("n2");
      step(switchCopies);
    });

    it("neither use nor give up the original while the files of the new copy are missing", () => {
      record("n2", { isMissing: true });
      c.update("db", using(["data", "wal"], { task: { forceUpdate: 1 } }));
      c.settle();
      expect([nodesOf("db"), afterLoss(c.state, move())]).to.deep.equal([["n2"], undefined]);
      expect(stableAt(c.state, move()).reason).to.include("missing");
    });

    it("keep the original if a new volume has taken the place of the copy", () => {
      record("n2", { createdAt: 2 });
      expect(afterLoss(c.state, move())?.phase).to.equal(MovePhase.MOVE_FAILED);
    });
  });

  it("bring back a task whose node is drained", () => {
    c.changeNode("n1", (node) => ({ ...node, spec: { ...node.spec, availability: NodeAvailability.DRAIN } }));
    c.settle();
    const { toNodeId } = begin({});
    stop();
    expect(stableAt(c.state, move())).to.deep.equal({ reason: "db.1 does not run there yet" });
    report(toNodeId, ["data", "wal"]);
    step(switchCopies);
    expect(nodesOf("db")).to.deep.equal([toNodeId]);
  });

  it("move one replica, and leave the others alone", () => {
    const owner = (slot) => [{ volume: "part", service: "kv", slot }];
    report("n1", ["part"], owner(1));
    report("n2", ["part"], owner(2));
    c.createUndecided("kv", using(["part"], { replicas: 2 }));
    c.settle();
    expect(() => begin({ name: "part", to: "n3" })).to.throw(/--from/);
    expect(() => begin({ name: "part", from: "n2", to: "n1" })).to.throw(/has a volume part already/);
    begin({ name: "part", from: "n2" });
    stop();
    expect(nodesOf("kv")).to.deep.equal(["n1"]);
    report("n3", ["part"], owner(2));
    step(switchCopies);
    expect(nodesOf("kv")).to.deep.equal(["n1", "n3"]);
  });

  it("give each replica its own volume after the replicas have exchanged their nodes", () => {
    const owner = (slot) => [{ volume: "part", service: "kv", slot }];
    report("n1", ["part"], owner(1));
    report("n2", ["part"], owner(2));
    c.createUndecided("kv", using(["part"], { replicas: 2 }));
    c.settle();
    for (const [slot, from, to] of [
      [1, "n1", "n3"],
      [2, "n2", "n1"],
      [1, "n3", "n2"],
    ]) {
      begin({ name: "part", from, to });
      stop();
      report(to, ["part"], owner(slot));
      step(switchCopies);
      report(from, []);
      step((_, now) => ({ ...now, phase: MovePhase.MOVE_DONE }));
    }
    expect(nodesOf("kv")).to.deep.equal(["n2", "n1"]);
  });

  it("keep the original if the service is stopped before it is stable, and let the user remove the new copy", () => {
    begin({ to: "n2" });
    stop();
    report("n2", ["data", "wal"]);
    step(switchCopies);
    c.update("db", using(["data", "wal"], { replicas: 0 }));
    c.settle();
    expect(stableAt(c.state, move())).to.have.property("reason");
    refuseIfMoving(c.state, "data", "n2");
  });

  it("don't switch to a node that was drained meanwhile, and keep a complete copy if the source is removed", () => {
    begin({ to: "n2" });
    stop();
    report("n2", ["data", "wal"]);
    c.changeNode("n2", (node) => ({ ...node, spec: { ...node.spec, availability: NodeAvailability.DRAIN } }));
    expect(switchCopies(c.state, move()).phase).to.equal(MovePhase.MOVE_CANCELLING);
    c.run((tx) => tx.delete("node", "n1"));
    expect(afterLoss(c.state, move()).phase).to.equal(MovePhase.MOVE_FAILED);
  });

  it("stop nothing if the destination has lost its room meanwhile", () => {
    begin({ to: "n2" });
    c.create("replica", { task: { placement: { avoid: ["db"], constraints: ["node.hostname==n2"] } } });
    c.settle();
    const [{ id }] = c.running("db");
    stop();
    expect([move().phase, c.running("db")[0].id]).to.deep.equal([MovePhase.MOVE_CANCELLING, id]);
  });

  it("refuse the volumes of a global service", () => {
    report("n1", ["logs"]);
    c.create(
      "agent",
      using(["logs"], {
        replicas: 0,
        serviceMode: ServiceMode.GLOBAL,
        task: { placement: { constraints: ["node.hostname==n1"] } },
      }),
    );
    c.settle();
    expect(() => begin({ name: "logs", to: "n2" })).to.throw(/global service/);
  });
});
