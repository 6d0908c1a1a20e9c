import { expect } from "chai";
import { removeNode } from "#control-plane/operations/nodes/nodes.ts";
import { giveUpVolumes } from "#control-plane/operations/volumes/lost-data.ts";
import { acceptLosses } from "#control-plane/operations/volumes/volume-losses.ts";
import { hasVolume } from "#control-plane/state/node-volumes.ts";
import { MoveVolumeRequest, RestoreVolumeRequest, Volume } from "#proto/gen/control.ts";
import { BackupSnapshot, NodeAvailability, NodeState, ServiceMode, TaskState } from "#proto/gen/types.ts";
import { seriesOf } from "#proto/model/backup.ts";
import { writtenVolumes } from "#proto/model/data.ts";
import { isLive } from "#proto/model/task.ts";
import { MAX_OWNERS } from "#proto/model/volume-records.ts";
import { sharedVolumes } from "#specs/same-node.ts";
import { moveVolume } from "./move/begin.ts";
import { endAfterLoss, stopTasks, switchCopies } from "./move/phases.ts";
import { beginRestore } from "./restore/begin.ts";
import { stopUsers, switchToRestored, updateRestores, withoutReplaced } from "./restore/phases.ts";
import { planRecovery, removeLostNodes } from "./restore/recovery.ts";
import { savedCluster } from "./testing/saved-cluster.ts";

const PLAIN = { type: "volume", source: "data", target: "/data" };
const SHARED = { ...PLAIN, labels: { "tswarm.same-node": "true" } };
const READ = { ...PLAIN, readOnly: true };
const mounting = (mount, replicas) => ({ replicas, task: { container: { mounts: [mount] } } });
const CACHING = { replicas: 3, task: { container: { mounts: [READ, { ...PLAIN, source: "cache", target: "/c" }] } } };
const JOB = { ...mounting(PLAIN, 1), serviceMode: ServiceMode.REPLICATED_JOB };

/** All services begin on n1. `later` is deployed while the volume is on its way. */
const USERS = {
  "replicas with the label": { first: { web: mounting(SHARED, 3) } },
  "two services with the label": { first: { web: mounting(SHARED, 2), worker: mounting(SHARED, 2) } },
  "replicas that are added": { first: { web: mounting(SHARED, 1) }, later: { web: mounting(SHARED, 3) } },
  "replicas that had only one node": { first: { web: mounting(PLAIN, 3) } },
  "another service": { first: { web: mounting(PLAIN, 1), worker: mounting(PLAIN, 1) } },
  "a new service and a job": { first: { web: mounting(PLAIN, 1) }, later: { worker: mounting(PLAIN, 1), job: JOB } },
  "readers beside a writer": { first: { web: mounting(PLAIN, 1), reader: mounting(READ, 3) } },
  "readers with the label": { first: { web: mounting({ ...SHARED, readOnly: true }, 3) } },
  "readers that write another volume": { first: { web: mounting(PLAIN, 1), reader: CACHING } },
  "readers alone": { first: { web: mounting(READ, 3) } },
  "more replicas than a volume has owners": { first: { web: mounting(PLAIN, MAX_OWNERS + 2) } },
};

let c: ReturnType<typeof savedCluster>;
let snapshot: BackupSnapshot;
const OTHERS = ["n2", "n3", "n4"];
const liveTasks = () => [...c.state.all("task")].filter(isLive);
const usedNodes = () => [...new Set(liveTasks().map(({ nodeId }) => nodeId))];
const change = (id, part, fields) => c.changeNode(id, (node) => ({ ...node, [part]: { ...node[part], ...fields } }));
const report = (id, volumeOwners) => change(id, "description", { volumes: ["data"], volumeOwners });
const act = (operation) => {
  c.run(operation);
  c.settle();
};
const recordOf = (table) => [...c.state.all(table)].findLast((record) => record.snapshot !== "");
const step = (table, next) => act((tx) => tx.put(table, next(tx, recordOf(table))));
const deploy = (services = {}) => {
  for (const [name, spec] of Object.entries(services))
    c[c.state.serviceByName(name) ? "update" : "createUndecided"](name, spec);
  c.settle();
};

/** The owners that an agent would record. */
const ownersOn = (id) =>
  liveTasks()
    .filter((task) => task.nodeId === id && writtenVolumes(task).includes("data"))
    .filter(({ slot, spec }) => slot === 1 || sharedVolumes(spec).length === 0)
    .map(({ serviceName, slot }) => ({ volume: "data", service: serviceName, slot }))
    .slice(0, MAX_OWNERS);

const save = (owners) => {
  report("n1", owners);
  const series = seriesOf("data", owners, "n1");
  const clusterId = c.state.cluster().id;
  snapshot = BackupSnapshot.fromPartial({ id: "aaaa", volume: "data", node: "n1", series, owners, clusterId });
};

/** Slot 1 has its copy on n2, and slot 2 on n1. */
const startApart = (mount) => {
  c = savedCluster(4);
  const [first, second] = [1, 2].map((slot) => ({ volume: "data", service: "web", slot }));
  report("n2", [first]);
  report("n1", [second]);
  deploy({ web: mounting(PLAIN, 2) });
  deploy({ web: mounting(mount, 2) });
  expect(c.nodesOf("web")).to.eql(["n2", "n1"]);
  save(mount === SHARED ? [second, first] : [second]);
};

const start = (services) => {
  c = savedCluster(4);
  for (const id of OTHERS) change(id, "spec", { availability: NodeAvailability.PAUSE });
  deploy(services);
  expect(usedNodes()).to.eql(["n1"]);
  save(ownersOn("n1"));
  for (const id of OTHERS) change(id, "spec", { availability: NodeAvailability.ACTIVE });
};

const lose = () => {
  change("n1", "status", { state: NodeState.NODE_DOWN });
  c.settle();
};
const remove = () =>
  act((tx) => giveUpVolumes(tx, c.ctx, removeNode(tx, c.ctx, { ref: "n1", force: true, members: [] })));
/** As with a loss that 0.4.0 has recorded. */
const removeAndBeginEmpty = () => {
  remove();
  act((tx) => {
    for (const loss of [...tx.all("loss")]) tx.put("loss", { ...loss, holdsTasks: undefined });
  });
};
const restore = (node = "") => {
  const request = RestoreVolumeRequest.fromPartial({ name: "data", snapshot: "aaaa", node });
  act((tx) => beginRestore(tx, c.ctx, request, [snapshot]));
  step("restore", (tx, now) => stopUsers(tx, c.ctx, now));
};

/** Each ends just before the switch to the new copy. */
const WAYS = {
  "the recovery of a cluster"() {
    c.run((tx) => planRecovery(tx, c.ctx, [snapshot]));
    for (const id of OTHERS) c.changeNode(id, (node) => ({ ...node, missingSince: undefined }));
    c.cluster.now += 30_000;
    lose();
    act((tx) => removeLostNodes(tx, c.ctx));
    act((tx) => updateRestores(tx, c.ctx.now));
  },
  "a restore to another node": () => restore("n3"),
  "a restore after the loss of the node"() {
    lose();
    restore();
  },
  "a restore during which the node is removed"() {
    lose();
    restore();
    remove();
  },
  "a restore after the removal of the node"() {
    lose();
    remove();
    expect(usedNodes()).to.include("");
    restore();
  },
  "a restore after the replicas have begun without it"() {
    lose();
    removeAndBeginEmpty();
    for (const id of usedNodes()) if (!hasVolume(c.state, id, "data")) report(id, ownersOn(id));
    restore();
  },
  "a move"() {
    const found = [Volume.fromPartial({ name: "data", nodeId: "n1" })];
    act((tx) => moveVolume(tx, c.ctx, MoveVolumeRequest.fromPartial({ name: "data" }), found));
    step("move", (tx, now) => stopTasks(tx, c.ctx, now));
  },
};

const destination = () => recordOf("move")?.toNodeId ?? recordOf("restore").nodeId;
const arrive = (untouched = []) => {
  report(destination(), (recordOf("restore") ?? snapshot).owners);
  c.settle();
  expect(usedNodes(), "before the switch").to.have.members(["", ...untouched]);
  const [table, next] = recordOf("move") ? ["move", switchCopies] : ["restore", switchToRestored];
  c.run((tx) => tx.put(table, next(tx, recordOf(table))));
};

for (const [way, begin] of Object.entries(WAYS))
  describe(`a shared volume in ${way}`, () => {
    for (const [users, { first, later }] of Object.entries(USERS))
      it(`is awaited and followed by ${users}`, () => {
        start(first);
        begin();
        deploy(later);
        arrive();
        c.settle();
        const awaitsOtherVolume = first.reader === CACHING && way.includes("after the loss");
        if (awaitsOtherVolume) remove();
        if (first.reader === CACHING) act((tx) => acceptLosses(tx, "cache"));
        expect(usedNodes()).to.eql([destination()]);
        const bereft = [...c.state.all("service")].flatMap(({ lostData }) => lostData?.copies ?? []);
        expect([...c.state.all("loss"), ...bereft].filter(({ volume }) => volume === "data")).to.eql([]);
      });

    for (const [users, mount] of Object.entries({ writers: PLAIN, readers: READ }))
      it(`is awaited by ${users} while its new node takes no tasks, also after an update`, () => {
        const web = mounting(mount, 3);
        start({ web });
        begin();
        arrive();
        const nodeId = destination();
        change(nodeId, "spec", { availability: NodeAvailability.PAUSE });
        c.settle();
        deploy({ web: { ...web, task: { ...web.task, forceUpdate: 1 } } });
        expect(usedNodes()).to.eql([""]);
        change(nodeId, "spec", { availability: NodeAvailability.ACTIVE });
        c.settle();
        expect(usedNodes()).to.eql([nodeId]);
        expect(c.state.serviceByName("web").awaitedCopies).to.equal(undefined);
      });

    for (const [kind, mount] of Object.entries({ "has got the label": SHARED, "only reads now": READ }))
      it(`is followed only by its own replica, if a service with several copies ${kind}`, () => {
        startApart(mount);
        begin();
        arrive(["n2"]);
        c.settle();
        expect(c.nodesOf("web")).to.eql(["n2", destination()]);
        expect([...c.state.all("loss")]).to.eql([]);
      });
  });

describe("a replica with the label and a copy of its own", () => {
  it("restarts while the copy of another replica is restored", () => {
    startApart(SHARED);
    WAYS["a restore after the loss of the node"]();
    const task = liveTasks().find(({ slot }) => slot === 1);
    act((tx) => tx.put("task", { ...task, status: { ...task.status, state: TaskState.TASK_FAILED } }));
    expect(usedNodes()).to.have.members(["", "n2"]);
  });
});

describe("replicas whose other volume is still on a lost node", () => {
  it("start with neither volume empty, also when that node returns", () => {
    start({ web: mounting(PLAIN, 1), reader: CACHING });
    change("n1", "description", { volumes: ["data", "cache"] });
    WAYS["a restore after the loss of the node"]();
    arrive();
    c.settle();
    expect(c.nodesOf("reader")).not.to.include(destination());
    change("n1", "description", { volumes: ["cache"], volumeOwners: [] });
    change("n1", "status", { state: NodeState.NODE_READY });
    step("restore", (_, now) => withoutReplaced(now, () => true));
    const errors = liveTasks().flatMap(({ serviceName, status }) => (serviceName === "reader" ? status.error : []));
    expect(errors).to.have.length(3);
    for (const error of errors) expect(error).to.include(`cache is on n1, but data is on ${destination()}`);
  });
});

describe("a node with room for only some replicas of a shared volume", () => {
  beforeEach(() => {
    const web = mounting(READ, 3);
    start({ web: { ...web, task: { ...web.task, reservations: { memoryBytes: 2 ** 26 } } } });
    change("n2", "description", {
      resources: { ...c.state.get("node", "n2").description.resources, memoryBytes: 2 ** 27 },
    });
  });

  it("is refused while they run", () => {
    expect(() => restore("n2")).to.throw("can't be restored");
  });

  it("is not the first choice after the loss of their node", () => {
    WAYS["a restore after the loss of the node"]();
    expect(destination()).to.equal("n3");
  });

  it("lets the others wait if the user has chosen it", () => {
    lose();
    restore("n2");
    arrive();
    c.settle();
    expect(usedNodes()).to.have.members(["", "n2"]);
  });
});

describe("the move of a shared volume from a drained node", () => {
  for (const [kind, mount] of Object.entries({ "with the label": SHARED, "without the label": PLAIN }))
    for (const isUpdated of [false, true])
      it(`does not wait for a replica that waits for it, ${kind}${isUpdated ? ", during an update" : ""}`, () => {
        const web = mounting(mount, 2);
        start({ web });
        if (isUpdated) {
          c.update("web", { ...web, task: { ...web.task, forceUpdate: 1 } });
          c.cluster.control();
        }
        change("n1", "spec", { availability: NodeAvailability.DRAIN });
        c.settle();
        expect(usedNodes()).to.have.members(["", "n1"]);
        WAYS["a move"]();
        expect(recordOf("move").message).to.equal("");
        arrive();
        c.settle();
        const tasks = c.running("web").map(({ nodeId, spec }) => [nodeId, spec.forceUpdate]);
        expect(tasks).to.eql(Array(2).fill([destination(), Number(isUpdated)]));
      });
});

describe("the node that is chosen for a volume", () => {
  for (const [way, hidden, expected] of [
    ["the recovery of a cluster", ["n2"], "n3"],
    ["a restore after the loss of the node", ["n2"], "n3"],
    ["a restore after the loss of the node", ["n1", "n2"], "n2"],
    ["a move", ["n2"], "n3"],
    ["a move", ["n1", "n2"], "n2"],
    ["a move", OTHERS, "n2"],
  ])
    it(`is ${expected} in ${way}, with ${hidden} behind NAT`, () => {
      start({ web: mounting(PLAIN, 1) });
      for (const id of hidden) change(id, "tunnel", { lanAddr: "192.168.1.10" });
      WAYS[way]();
      expect(destination()).to.equal(expected);
    });
});

describe("the replicas that follow a volume", () => {
  const UNIT = 2 ** 26;
  const reserving = (spec) => ({ ...spec, task: { ...spec.task, reservations: { memoryBytes: UNIT } } });
  const resize = (sizes) => {
    for (const [id, units] of Object.entries(sizes)) {
      const { resources } = c.state.get("node", id).description;
      change(id, "description", { resources: { ...resources, memoryBytes: units * UNIT } });
    }
  };
  const reportNewCopies = () => {
    for (const id of usedNodes()) if (id && !hasVolume(c.state, id, "data")) report(id, ownersOn(id));
  };
  const removeReplaced = () => {
    for (const id of recordOf("restore").replacedNodeIds) if (c.state.get("node", id)) c.report(id, {});
    step("restore", (_, now) => withoutReplaced(now, () => true));
  };

  it("keep their room from a waiting service during a restore in place", () => {
    start({ web: reserving(mounting(PLAIN, 1)) });
    resize({ n1: 1, n2: 0.5, n3: 0.5, n4: 0.5 });
    deploy({ other: reserving({ replicas: 1 }) });
    restore();
    step("restore", switchToRestored);
    expect(c.nodesOf("web")).to.eql(["n1"]);
  });

  it("keep their room on both nodes of a move, and then leave the former one to a waiting service", () => {
    start({ web: reserving(mounting(PLAIN, 1)) });
    resize({ n1: 1, n2: 1, n3: 0.5, n4: 0.5 });
    WAYS["a move"]();
    deploy({ other: reserving({ replicas: 2 }) });
    arrive();
    c.settle();
    expect([c.nodesOf("web"), c.nodesOf("other")]).to.eql([["n2"], ["n1"]]);
  });

  it("get it on a node with room for all, if their node is drained during an update", () => {
    const web = reserving(mounting(PLAIN, 3));
    start({ web });
    resize({ n2: 1, n3: 3, n4: 3 });
    c.update("web", { ...web, task: { ...web.task, forceUpdate: 1 } });
    c.cluster.control();
    change("n1", "spec", { availability: NodeAvailability.DRAIN });
    c.settle();
    expect(c.nodesOf("web")).to.eql(["n1", "n1"]);
    WAYS["a move"]();
    arrive();
    c.settle();
    expect(c.nodesOf("web")).to.eql(["n3", "n3", "n3"]);
  });

  it("keep their room from the update of another service", () => {
    start({ web: reserving(mounting(PLAIN, 1)) });
    resize({ n1: 1, n2: 0.5, n3: 1, n4: 0.5 });
    deploy({ other: reserving({ replicas: 1 }) });
    restore();
    deploy({ other: reserving({ replicas: 1, task: { forceUpdate: 1 } }) });
    step("restore", switchToRestored);
    expect([c.nodesOf("web"), c.nodesOf("other")]).to.eql([["n1"], ["n3"]]);
  });

  it("keep their room from a new service after the loss of their node", () => {
    start({ web: reserving(mounting(PLAIN, 1)) });
    resize({ n1: 1, n2: 1, n3: 0.5, n4: 0.5 });
    WAYS["a restore after the loss of the node"]();
    deploy({ other: reserving({ replicas: 1 }) });
    report("n2", snapshot.owners);
    step("restore", switchToRestored);
    expect(c.nodesOf("web")).to.eql(["n2"]);
  });

  it("don't start without a volume of their own that was moved while they waited", () => {
    const own = { ...PLAIN, source: "state-{{.Task.Slot}}", target: "/s" };
    start({ web: { replicas: 2, task: { container: { mounts: [PLAIN, own] } } } });
    lose();
    removeAndBeginEmpty();
    for (const { nodeId, name, slot } of liveTasks()) c.report(nodeId, { data: name, [`state-${slot}`]: name });
    const [, from] = c.nodesOf("web");
    restore();
    step("restore", switchToRestored);
    c.report(from, { "state-2": "web.2" });
    step("restore", (_, now) => withoutReplaced(now, () => true));
    expect(c.live("web").find(({ slot }) => slot === 2).status.error).to.include("use tsctl volume move");
    const found = [Volume.fromPartial({ name: "state-2", nodeId: from })];
    act((tx) => moveVolume(tx, c.ctx, MoveVolumeRequest.fromPartial({ name: "state-2" }), found));
    step("move", (tx, now) => stopTasks(tx, c.ctx, now));
    c.report(destination(), { "state-2": "web.2" });
    step("move", switchCopies);
    const bare = c.running("web").filter(({ nodeId, slot }) => !hasVolume(c.state, nodeId, `state-${slot}`));
    expect(bare.map(({ name }) => name)).to.eql([]);
  });

  it("get it on a node with room for all, after they have spread without it", () => {
    start({ web: reserving(mounting(PLAIN, 3)) });
    resize({ n2: 1, n3: 1, n4: 3 });
    lose();
    removeAndBeginEmpty();
    reportNewCopies();
    restore();
    step("restore", switchToRestored);
    removeReplaced();
    expect(c.nodesOf("web")).to.eql(["n4", "n4", "n4"]);
  });

  it("return to the originals if one of two new copies is removed", () => {
    start({
      web: { replicas: 1, task: { container: { mounts: [PLAIN, { ...PLAIN, source: "wal", target: "/w" }] } } },
    });
    const both = { data: "web.1", wal: "web.1" };
    c.report("n1", both);
    const found = Object.keys(both).map((name) => Volume.fromPartial({ name, nodeId: "n1" }));
    act((tx) => moveVolume(tx, c.ctx, MoveVolumeRequest.fromPartial({ name: "data" }), found));
    step("move", (tx, now) => stopTasks(tx, c.ctx, now));
    c.report(destination(), both);
    c.run((tx) => tx.put("move", switchCopies(tx, recordOf("move"))));
    change(destination(), "spec", { availability: NodeAvailability.PAUSE });
    c.report(destination(), { wal: "web.1" });
    step("move", endAfterLoss);
    expect(usedNodes()).to.eql(["n1"]);
  });

  it("have a loss if its new node is removed before they have run there", () => {
    startApart(PLAIN);
    restore("n3");
    arrive(["n2"]);
    change("n3", "status", { state: NodeState.NODE_DOWN });
    c.settle();
    removeReplaced();
    act((tx) => giveUpVolumes(tx, c.ctx, removeNode(tx, c.ctx, { ref: "n3", force: true, members: [] })));
    expect([...c.state.all("loss")].map(({ volume, node }) => [volume, node])).to.eql([["data", "n3"]]);
  });

  it("include no job that runs on the copy of another replica", () => {
    const jobOn = (constraint) => ({
      job: { ...JOB, task: { ...JOB.task, placement: { constraints: [constraint] } } },
    });
    startApart(PLAIN);
    deploy(jobOn("node.id!=n2"));
    lose();
    removeAndBeginEmpty();
    deploy(jobOn("node.id==n2"));
    reportNewCopies();
    const [job] = c.running("job");
    restore();
    expect(isLive(c.state.get("task", job.id))).to.equal(true);
  });
});
