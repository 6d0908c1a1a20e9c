import { expect } from "chai";
import { giveUpVolumes } from "#control-plane/operations/lost-data.ts";
import { removeNode } from "#control-plane/operations/nodes.ts";
import { MoveVolumeRequest, RestoreVolumeRequest, Volume } from "#proto/gen/control.ts";
import { BackupSnapshot, NodeAvailability, NodeState, ServiceMode } from "#proto/gen/types.ts";
import { seriesOf } from "#proto/model/backup.ts";
import { isLive, writtenVolumes } from "#proto/model/task.ts";
import { MAX_OWNERS } from "#proto/model/volume-records.ts";
import { sharedVolumes } from "#specs/same-node.ts";
import { moveVolume } from "./move/begin.ts";
import { stopTasks, switchCopies } from "./move/phases.ts";
import { beginRestore } from "./restore/begin.ts";
import { stopUsers, switchToRestored, updateRestores } from "./restore/phases.ts";
import { planRecovery, removeLostNodes } from "./restore/recovery.ts";
import { savedCluster } from "./testing/saved-cluster.ts";

const PLAIN = { type: "volume", source: "data", target: "/data" };
const SHARED = { ...PLAIN, labels: { "tswarm.same-node": "true" } };
const READ = { ...PLAIN, readOnly: true };
const mounting = (mount, replicas) => ({ replicas, task: { container: { mounts: [mount] } } });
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
  "readers alone": { first: { web: mounting(READ, 3) } },
};

/** If the node is removed first, nothing records the loss of the further replicas, and they keep their new volumes. */
const UNRECORDED = { "more replicas than a volume has owners": { first: { web: mounting(PLAIN, MAX_OWNERS + 2) } } };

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
const recordOf = (table) => [...c.state.all(table)].at(-1);
const step = (table, next) => act((tx) => tx.put(table, next(tx, recordOf(table))));
const deploy = (services = {}) => {
  for (const [name, spec] of Object.entries(services)) c[c.state.serviceByName(name) ? "update" : "create"](name, spec);
  c.settle();
};

/** The owners that an agent would record. */
const ownersOn = (id) =>
  liveTasks()
    .filter(({ nodeId, spec }) => nodeId === id && writtenVolumes(spec).length > 0)
    .filter(({ slot, spec }) => slot === 1 || sharedVolumes(spec).length === 0)
    .map(({ serviceName, slot }) => ({ volume: "data", service: serviceName, slot }))
    .slice(0, MAX_OWNERS);

const start = (services) => {
  c = savedCluster(4);
  for (const id of OTHERS) change(id, "spec", { availability: NodeAvailability.PAUSE });
  deploy(services);
  expect(usedNodes()).to.eql(["n1"]);
  const owners = ownersOn("n1");
  report("n1", owners);
  const series = seriesOf("data", owners, "n1");
  const clusterId = c.state.cluster().id;
  snapshot = BackupSnapshot.fromPartial({ id: "aaaa", volume: "data", node: "n1", series, owners, clusterId });
  for (const id of OTHERS) change(id, "spec", { availability: NodeAvailability.ACTIVE });
};

const lose = () => {
  change("n1", "status", { state: NodeState.NODE_DOWN });
  c.settle();
};
const remove = () =>
  act((tx) => giveUpVolumes(tx, c.ctx, removeNode(tx, c.ctx, { ref: "n1", force: true, members: [] })));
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
    for (const id of usedNodes()) report(id, ownersOn(id));
    restore();
  },
  "a move"() {
    const found = [Volume.fromPartial({ name: "data", nodeId: "n1" })];
    act((tx) => moveVolume(tx, c.ctx, MoveVolumeRequest.fromPartial({ name: "data" }), found));
    step("move", (tx, now) => stopTasks(tx, c.ctx, now));
  },
};

const destination = () => recordOf("move")?.toNodeId ?? recordOf("restore").nodeId;
const arrive = () => {
  report(destination(), (recordOf("restore") ?? snapshot).owners);
  c.settle();
  expect(usedNodes(), "before the switch").to.eql([""]);
  const [table, next] = recordOf("move") ? ["move", switchCopies] : ["restore", switchToRestored];
  c.run((tx) => tx.put(table, next(tx, recordOf(table))));
};

for (const [way, begin] of Object.entries(WAYS))
  describe(`a shared volume in ${way}`, () => {
    const cases = way.includes("after the removal") ? USERS : { ...USERS, ...UNRECORDED };
    for (const [users, { first, later }] of Object.entries(cases))
      it(`is awaited and followed by ${users}`, () => {
        start(first);
        begin();
        deploy(later);
        arrive();
        c.settle();
        expect(usedNodes()).to.eql([destination()]);
        const bereft = [...c.state.all("service")].flatMap(({ lostData }) => lostData ?? []);
        expect([...c.state.all("loss"), ...bereft]).to.eql([]);
      });

    it("is awaited while its new node takes no tasks", () => {
      start({ web: mounting(PLAIN, 3) });
      begin();
      arrive();
      change(destination(), "spec", { availability: NodeAvailability.PAUSE });
      c.settle();
      expect(usedNodes()).to.eql([""]);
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
