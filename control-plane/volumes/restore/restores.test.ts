import { expect } from "chai";
import { applyNodeSession, removeNode } from "#control-plane/operations/nodes/nodes.ts";
import { giveUpVolumes } from "#control-plane/operations/volumes/lost-data.ts";
import { savedCluster, using } from "#control-plane/volumes/testing/saved-cluster.ts";
import { RestoreVolumeRequest } from "#proto/gen/control.ts";
import { BackupSnapshot, NodeState, RestorePhase, ServiceMode } from "#proto/gen/types.ts";
import { isUnanswered } from "#proto/model/node.ts";
import { beginRestore, cancelRestores } from "./begin.ts";
import { afterFailure, stopUsers, switchToRestored, updateRestores } from "./phases.ts";
import { planRecovery, removeLostNodes, restartRestores, stateSnapshot } from "./recovery.ts";

let c: ReturnType<typeof savedCluster>;
const snapshot = (id, volume, service, slot = 1) =>
  BackupSnapshot.fromPartial({
    ...{ id, volume, series: `${volume}/${service}.${slot}`, owners: [{ volume, service, slot }] },
    clusterId: c.state.cluster().id,
  });
const restoreOf = (series) => [...c.state.all("restore")].findLast((each) => each.series === series);
const step = (series, next) => {
  c.run((tx) => tx.put("restore", next(tx, restoreOf(series))));
  c.settle();
};
const pass = () => {
  c.run((tx) => {
    removeLostNodes(tx, c.ctx);
    updateRestores(tx, c.ctx.now);
  });
  c.settle();
};
const stop = (series) => step(series, (tx, now) => stopUsers(tx, c.ctx, now));
/** @param volumes what the node reports afterwards */
const finish = (series, volumes) => {
  stop(series);
  c.report(restoreOf(series).nodeId, volumes);
  step(series, switchToRestored);
};
const setStatus = (id, state, silence) =>
  c.changeNode(id, (node) => ({ ...node, status: { ...node.status, state, silence } }));
const silent = (hostAnswers) => ({ hostAnswers, widespread: true, silentTasks: [] });

describe("the restore of a volume", () => {
  const SERIES = "data/db.1";
  const begin = (request, snapshots = [snapshot("aaaa1111", "data", "db")]) =>
    c.run((tx) =>
      beginRestore(
        tx,
        c.ctx,
        RestoreVolumeRequest.fromPartial({ name: "data", snapshot: "latest", ...request }),
        snapshots,
      ),
    );

  beforeEach(() => {
    c = savedCluster(3);
    c.report("n1", { data: "db.1" });
    c.create("db", using(["data"]));
    c.settle();
  });

  it("takes the latest snapshot until a time", () => {
    const snapshots = [10, 20, 30].map((at) => ({ ...snapshot(`aaaa00${at}`, "data", "db"), at }));
    expect(() => begin({ snapshot: "by-time", at: 9 }, snapshots)).to.throw("--at: the oldest");
    expect(begin({ snapshot: "by-time", at: 29 }, snapshots)).to.include({ snapshot: "aaaa0020", snapshotAt: 20 });
  });

  it("also replaces the volume that an assigned task is about to create", () => {
    c.report("n1", {});
    begin({ node: "n2" });
    c.report("n1", { data: "db.1" });
    finish(SERIES, { data: "db.1" });
    expect(c.nodesOf("db")).to.deep.equal(["n2"]);
  });

  it("leaves the task alone during the download, and gives the next one only the restored files", () => {
    const [task] = c.running("db");
    expect(begin({ node: "n2" }).id).to.equal(begin({ node: "n2" }).id);
    c.settle();
    expect(c.running("db")).to.deep.equal([task]);
    stop(SERIES);
    c.report("n2", { data: "db.1" });
    c.settle();
    expect(c.nodesOf("db")).to.deep.equal([]);
    step(SERIES, switchToRestored);
    expect([c.nodesOf("db"), restoreOf(SERIES).replacedNodeIds]).to.deep.equal([["n2"], ["n1"]]);
  });

  it("starts the task with its former files if the new node is lost, or the user cancels", () => {
    for (const end of [
      () => c.run((tx) => cancelRestores(tx, c.ctx, { name: "data", snapshot: "" })),
      () => setStatus("n2", NodeState.NODE_DOWN),
    ]) {
      begin({ node: "n2" });
      stop(SERIES);
      end();
      pass();
      expect([c.nodesOf("db"), restoreOf(SERIES).phase]).to.deep.equal([["n1"], RestorePhase.RESTORE_FAILED]);
    }
  });

  it("ignores the copy of a lost node that returns", () => {
    setStatus("n1", NodeState.NODE_DOWN);
    c.settle();
    const { nodeId } = begin({});
    finish(SERIES, { data: "db.1" });
    setStatus("n1", NodeState.NODE_READY);
    c.update("db", using(["data"], { task: { forceUpdate: 1 } }));
    pass();
    expect(c.nodesOf("db")).to.deep.equal([nodeId]).and.not.include("n1");
  });

  it("takes the latest snapshot of the service, and that of another volume only by force", () => {
    const stray = BackupSnapshot.fromPartial({
      id: "cccc",
      volume: "data",
      series: "data/@n2",
      clusterId: c.state.cluster().id,
    });
    const snapshots = [snapshot("aaaa", "data", "db"), snapshot("bbbb", "logs", "web"), stray];
    expect(begin({}, snapshots).snapshot).to.equal("aaaa");
    expect(() => begin({ snapshot: "bbbb" }, snapshots)).to.throw("it is one of volume logs");
    expect(begin({ snapshot: "bbbb", force: true }, snapshots).series).to.equal(SERIES);
  });

  it("is refused while the task may run on a silent node", () => {
    setStatus("n1", NodeState.NODE_DOWN, silent(true));
    expect(() => begin({})).to.throw("may still run");
  });

  it("stops no task for a node on which it could not start", () => {
    c.report("n1", { data: "db.1", conf: "" });
    c.update("db", using(["data", "conf"]));
    c.settle();
    expect(() => begin({ node: "n2" })).to.throw("n2 does not have volume conf");
    c.update("db", using(["data"], { task: { reservations: { memoryBytes: 1 << 28 } } }));
    c.settle();
    begin({ node: "n2" });
    c.changeNode("n2", (node) => ({
      ...node,
      description: { ...node.description, resources: { ...node.description.resources, memoryBytes: 1 } },
    }));
    expect(() => stop(SERIES)).to.throw("insufficient resources");
  });

  it("goes on ignoring the copy of a lost node after a move, and after a recovery of the managers", () => {
    setStatus("n1", NodeState.NODE_DOWN);
    c.settle();
    begin({ node: "n2" });
    finish(SERIES, { data: "db.1" });
    c.report("n3", { data: "db.1" });
    c.report("n2", {});
    c.run(restartRestores);
    pass();
    expect(restoreOf(SERIES).phase).to.equal(RestorePhase.RESTORE_CLEANING);
  });

  it("replaces only one node's volume of a global service, also if its name depends on the node", () => {
    c.create("agent", using(["own", "d-{{.Node.Hostname}}"], { serviceMode: ServiceMode.GLOBAL, replicas: 0 }));
    c.report("n1", { data: "db.1", own: "", "d-n1": "" });
    c.settle();
    const ofNode = (volume) => [
      BackupSnapshot.fromPartial({ id: "aaaa", volume, series: `${volume}/@n1`, node: "n1" }),
    ];
    c.report("n2", { "d-n2": "" });
    expect(begin({ name: "d-n1" }, ofNode("d-n1")).nodeId).to.equal("n1");
    stop("d-n1/@n1");
    expect(c.nodesOf("agent")).to.have.members(["n2", "n3"]);
    c.update("agent", using(["own"], { serviceMode: ServiceMode.GLOBAL, replicas: 0 }));
    c.report("n2", { own: "" });
    expect(begin({ name: "own", node: "n2" }, ofNode("own")).replacedNodeIds).to.deep.equal(["n2"]);
  });

  it("touches only the replica of the snapshot", () => {
    c.report("n2", { data: "db.2" });
    c.run((tx) => tx.put("service", { ...c.service("db"), spec: { ...c.service("db").spec, replicas: 2 } }));
    c.settle();
    const snapshots = [snapshot("aaaa1111", "data", "db"), snapshot("bbbb2222", "data", "db", 2)];
    expect(() => begin({}, snapshots)).to.throw(/aaaa1111 \(volume data of db.1\) and bbbb2222/);
    expect(() => begin({ snapshot: "bbbb", node: "n1" }, snapshots)).to.throw("n1 has another volume data");
    expect(begin({ node: "n2" }, snapshots).snapshot).to.equal("bbbb2222");
    stop("data/db.2");
    expect(c.nodesOf("db")).to.deep.equal(["n1"]);
    c.run((tx) =>
      tx.put("service", {
        ...c.service("db"),
        lostData: {
          node: "n9",
          volumes: ["data"],
          at: 1,
          slots: [1, 2],
          copies: [1, 2].map((slot) => ({ volume: "data", slot })),
        },
      }),
    );
    step("data/db.2", switchToRestored);
    expect(c.service("db").lostData.slots).to.deep.equal([1]);
  });

  it("ends the loss of each replica's own volume, after the removal of two nodes", () => {
    c.create("kv", using(["kv{{.Task.Slot}}"], { replicas: 2 }));
    c.settle();
    const nodes = c.nodesOf("kv");
    for (const [i, id] of nodes.entries()) c.report(id, { [`kv${i + 1}`]: `kv.${i + 1}` });
    for (const ref of nodes)
      c.run((tx) => giveUpVolumes(tx, c.ctx, removeNode(tx, c.ctx, { ref, force: true, members: [] })));
    const left = [1, 2].map((slot) => {
      const [name, { volumes }] = [`kv${slot}`, c.service("kv").lostData];
      begin({ name, node: "n1" }, [snapshot("aaaa1111", name, "kv", slot)]);
      finish(`${name}/kv.${slot}`, { data: "db.1", [name]: `kv.${slot}` });
      return volumes;
    });
    expect([...left, c.service("kv").lostData]).to.deep.equal([["kv1", "kv2"], ["kv2"], undefined]);
  });
});

describe("the volumes of a restored cluster", () => {
  /** The state has the nodes n1 to n3 with the volumes. n4 is the new host, and n5 joins later. */
  const recover = (snapshots, at?) => {
    c.settle();
    c.run((tx) => planRecovery(tx, c.ctx, snapshots, at));
    for (const id of ["n4", "n5"]) c.changeNode(id, (node) => ({ ...node, missingSince: undefined }));
    setStatus("n5", NodeState.NODE_DOWN);
    c.cluster.now += 30_000;
    pass();
  };
  const lose = (...ids) => {
    for (const id of ids) setStatus(id, NodeState.NODE_DOWN, silent(false));
    pass();
  };

  beforeEach(() => {
    c = savedCluster(5);
  });

  it("follow a volume without an owner that has moved since the state was saved", () => {
    c.report("n1", { data: "" });
    const at = (node, createdAt) => ({ ...snapshot(node, "data"), owners: [], series: `data/@${node}`, createdAt });
    recover([at("n1", 5), at("n2", 5), at("n3", 6)]);
    expect(restoreOf("data/@n1").snapshot).to.equal("n2");
  });

  it("wait for the user's choice if all their snapshots are later than the given time", () => {
    c.report("n1", { data: "db.1" });
    c.create("db", using(["data"]));
    const later = [{ ...snapshot("aaaa", "data", "db"), at: 9 }];
    recover(later, 5);
    lose("n1", "n2", "n3");
    expect(c.live("db")[0].status.error).to.include("tsctl volume restore --snapshot ID data");
    const request = RestoreVolumeRequest.fromPartial({ name: "data" });
    expect(() => c.run((tx) => cancelRestores(tx, c.ctx, request))).to.throw("add --force");
    c.run((tx) => beginRestore(tx, c.ctx, { ...request, snapshot: "aaaa" }, later));
    finish("data/db.1", { data: "db.1" });
    expect(c.nodesOf("db")).to.deep.equal(["n4"]);
  });

  it("go where their tasks can run, the primary first, and no task begins empty", () => {
    c.report("n1", { copy: "replica.1" });
    c.report("n2", { data: "db.1", wal: "db.1" });
    c.report("n3", { cache: "web.1", unused: "" });
    c.create("replica", using(["copy"], { task: { placement: { avoid: ["db"] } } }));
    c.create("db", using(["data", "wal"]));
    c.create("web", using(["cache"]));
    recover([snapshot("1", "copy", "replica"), snapshot("2", "data", "db"), snapshot("3", "wal", "db")]);
    expect(restoreOf("data/db.1")).to.include({ nodeId: "", needsUser: false });
    lose("n1", "n2", "n3");
    const nodes = () => ["data/db.1", "wal/db.1", "copy/replica.1"].map((series) => restoreOf(series).nodeId);
    expect(nodes()).to.deep.equal(["n4", "n4", ""]);
    finish("data/db.1", { data: "db.1" });
    expect(["db", "replica", "web"].flatMap(c.nodesOf)).to.deep.equal([]);
    finish("wal/db.1", { data: "db.1", wal: "db.1" });
    setStatus("n5", NodeState.NODE_READY);
    pass();
    expect([c.nodesOf("db"), nodes()[2], restoreOf("unused/@n3")]).to.deep.equal([["n4"], "n5", undefined]);
    c.run(restartRestores);
    pass();
    expect(c.live("web")[0].status.error).to.include("tsctl volume restore --cancel cache");
    c.run((tx) => cancelRestores(tx, c.ctx, { name: "cache", snapshot: "" }));
    c.settle();
    expect(c.nodesOf("web")).to.have.length(1);
  });

  it("don't count as running on a blank host with the former address, and are restored when it joins", () => {
    c.report("n1", { data: "db.1" });
    c.create("db", using(["data"]));
    recover([snapshot("1", "data", "db")]);
    setStatus("n1", NodeState.NODE_DOWN, silent(true));
    pass();
    const former = c.state.get("node", "n1");
    expect(isUnanswered(former, c.running("db")[0].id)).to.equal(true);
    expect(restoreOf("data/db.1").needsUser).to.equal(true);
    c.changeNode("n4", (node) => ({ ...node, status: { ...node.status, addr: former.status.addr } }));
    pass();
    expect(restoreOf("data/db.1").nodeId).to.equal("n4");
  });

  it("stay on a node that returns, wait for a host that answers, and are not shared by replicas", () => {
    for (const slot of [1, 2, 3]) c.report(`n${slot}`, { data: `kv.${slot}` });
    c.createUndecided("kv", using(["data"], { replicas: 3 }));
    recover([1, 2, 3].map((slot) => snapshot(`${slot}`, "data", "kv", slot)));
    c.run((tx) => applyNodeSession(tx, c.ctx, "n1", { description: undefined, addr: undefined }));
    setStatus("n2", NodeState.NODE_DOWN, silent(true));
    lose("n3");
    expect(restoreOf("data/kv.1")).to.include({ phase: RestorePhase.RESTORE_DONE, nodeId: "" });
    expect(restoreOf("data/kv.2").message).to.include("tsctl node rm --force n2");
    finish("data/kv.3", { data: "kv.3" });
    lose("n2");
    expect(c.live("kv").map(({ name, nodeId }) => `${name} ${nodeId}`)).to.have.members([
      "kv.1 n1",
      "kv.2 ",
      "kv.3 n4",
    ]);
  });

  it("are given up only where there is no snapshot, and a failed attempt of the user leaves the tasks waiting", () => {
    for (const slot of [1, 2]) c.report(`n${slot}`, { data: `kv.${slot}` });
    c.createUndecided("kv", using(["data"], { replicas: 2 }));
    const older = snapshot("aaaa", "data", "kv");
    recover([snapshot("bbbb", "data", "kv")]);
    lose("n1", "n2", "n3");
    const cancel = (force = false) =>
      c.run((tx) => cancelRestores(tx, c.ctx, { name: "data", snapshot: "", force })).map(({ series }) => series);
    expect([cancel(), c.service("kv").lostData]).to.deep.equal([["data/kv.2"], undefined]);
    c.run((tx) =>
      beginRestore(tx, c.ctx, RestoreVolumeRequest.fromPartial({ name: "data", snapshot: "aaaa" }), [older]),
    );
    step("data/kv.1", (_, now) => afterFailure(now, 1, "damaged", false));
    expect(c.nodesOf("kv")).to.deep.equal([]);
    expect(cancel).to.throw("add --force");
    expect([cancel(true), c.service("kv").lostData.volumes]).to.deep.equal([["data/kv.1"], ["data"]]);
  });

  it("are restored although a node returns with an old copy, and before those that no task needs", () => {
    c.report("n1", { data: "kv.2" });
    c.report("n2", { data: "kv.1" });
    c.create("kv", using(["data"]));
    c.settle();
    c.report("n3", { data: "kv.1" });
    recover([snapshot("2", "data", "kv", 2), snapshot("1", "data", "kv")]);
    c.run((tx) => applyNodeSession(tx, c.ctx, "n3", { description: undefined, addr: undefined }));
    setStatus("n4", NodeState.NODE_DOWN);
    lose("n1", "n2");
    expect(restoreOf("data/kv.1")).to.deep.include({ nodeId: "n3", replacedNodeIds: ["n3"] });
    expect([restoreOf("data/kv.2").nodeId, c.nodesOf("kv")]).to.deep.equal(["", []]);
  });

  it("go to no former node that only looks ready", () => {
    c.report("n3", { data: "db.1" });
    c.create("db", using(["data"]));
    recover([snapshot("1", "data", "db")]);
    c.run((tx) => tx.delete("node", "n3"));
    pass();
    expect(restoreOf("data/db.1").nodeId).to.equal("n4");
  });

  it("leave new tasks to the nodes that have connected", () => {
    recover([]);
    c.create("web", { replicas: 2 });
    c.settle();
    expect(c.nodesOf("web")).to.deep.equal(["n4", "n4"]);
  });

  it("belong to a state that the user has to choose if there are several clusters", () => {
    const states = ["a", "a", "b"].map((clusterId, i) =>
      BackupSnapshot.fromPartial({ id: `000${i}`, series: "cluster", clusterId }),
    );
    expect(stateSnapshot(states.slice(0, 2), "").id).to.equal("0001");
    expect(() => stateSnapshot(states, "")).to.throw(/0001 .*0002 .*--snapshot/);
    expect(stateSnapshot(states, "0000").id).to.equal("0000");
  });
});
