import { expect } from "chai";
import { runInService } from "#control-plane/operations/container/run-in-service.ts";
import { removeNode } from "#control-plane/operations/nodes/nodes.ts";
import { giveUpVolumes } from "#control-plane/operations/volumes/lost-data.ts";
import { recordVolumes } from "#control-plane/operations/volumes/record-volumes.ts";
import { planRebalance, planRespread } from "#control-plane/orchestrator/balance/rebalance.ts";
import { backupHold } from "#control-plane/volumes/backup/stop-writers.ts";
import { moveVolume } from "#control-plane/volumes/move/begin.ts";
import { stopTasks, switchCopies } from "#control-plane/volumes/move/phases.ts";
import { beginRestore } from "#control-plane/volumes/restore/begin.ts";
import { stopUsers, switchToRestored } from "#control-plane/volumes/restore/phases.ts";
import { savedCluster } from "#control-plane/volumes/testing/saved-cluster.ts";
import { obstacleOf } from "#control-plane/volumes/users.ts";
import { MoveVolumeRequest, RestoreVolumeRequest, RunInServiceRequest, Volume } from "#proto/gen/control.ts";
import { RecordVolumesRequest } from "#proto/gen/dispatcher.ts";
import { BackupSeries, BackupSnapshot, NodeAvailability, ServiceMode } from "#proto/gen/types.ts";

const [MEDIA, TV] = ["bind.srv.media", "bind.srv.media.tv"];

let c: ReturnType<typeof savedCluster>;
const binding = (source, mount = {}, rest = {}, task = {}) => ({
  task: { container: { mounts: [{ type: "bind", source, target: "/d", ...mount }] }, ...task },
  ...rest,
});
const reading = (source, rest = {}, task = {}) => binding(source, { readOnly: true }, rest, task);
const on = (id) => ({ placement: { constraints: [`node.id==${id}`] } });
const create = (name, spec) => {
  c.create(name, spec);
  c.settle(600_000);
  return c.nodesOf(name);
};
const update = (name, spec) => {
  c.update(name, spec);
  c.settle(600_000);
};
const report = (nodeId, request) => c.run((tx) => recordVolumes(tx, nodeId, RecordVolumesRequest.fromPartial(request)));
const ownersOf = (volume) => [{ volume, service: volume === MEDIA ? "app" : "other", slot: 1 }];
const record = (nodeId, name) => report(nodeId, { volumes: [{ name, owners: ownersOf(name), createdAt: 5 }] });
const step = (table, next) => {
  c.run((tx) => tx.put(table, next(tx, [...tx.all(table)].at(-1))));
  c.settle();
};
const beginMove = (name) => {
  const found = [...c.state.all("volume")].map(({ name, nodeId }) => Volume.fromPartial({ name, nodeId }));
  return c.run((tx) => moveVolume(tx, c.ctx, MoveVolumeRequest.fromPartial({ name, to: "n3" }), found));
};
const move = (whileStopped = () => {}) => {
  const { volumes } = beginMove(MEDIA);
  step("move", (tx, now) => stopTasks(tx, c.ctx, now));
  whileStopped();
  for (const name of volumes) record("n3", name);
  step("move", switchCopies);
};
const restore = (name, node = "") => {
  const owners = ownersOf(name);
  const fields = { id: "aaaa1111", volume: name, series: `${name}/${owners[0].service}.1`, owners };
  const request = RestoreVolumeRequest.fromPartial({ name, snapshot: "latest", node });
  c.run((tx) => beginRestore(tx, c.ctx, request, [BackupSnapshot.fromPartial(fields)]));
  step("restore", (tx, now) => stopUsers(tx, c.ctx, now));
};

const mountServer = (id) =>
  c.changeNode(id, (node) => ({ ...node, description: { ...node.description, networkMounts: { paths: ["/nfs"] } } }));

const run = (service) =>
  c.run((tx) => runInService(tx, c.ctx, RunInServiceRequest.fromPartial({ service, args: ["ls"] })));

describe("the bind mounts of other services around a written path", () => {
  beforeEach(() => {
    c = savedCluster(3);
    // Other tasks make the node with the data the least attractive one.
    create("load", { replicas: 5, task: on("n2") });
    record("n2", MEDIA);
    expect(create("app", binding("/srv/media"))).to.eql(["n2"]);
  });

  describe("that write", () => {
    const OTHER = binding("/srv/media/tv");
    const stopOther = () => update("other", { ...OTHER, replicas: 0 });
    beforeEach(() => {
      record("n2", TV);
      create("other", OTHER);
    });

    it("stop for a backup of either volume", () => {
      create("beside", binding("/srv/media2", {}, {}, on("n2")));
      create("nginx", reading("/srv/media"));
      for (const volume of [MEDIA, TV]) {
        const { tasks } = backupHold(c.state, BackupSeries.fromPartial({ volume, nodeId: "n2" }));
        expect(tasks.map(({ name }) => name)).to.have.members(["app.1", "other.1"]);
      }
    });

    it("refuse a restore until they are stopped, and then wait for it", () => {
      expect(() => restore(TV)).to.throw(/app.1 can write.*tsctl service scale app=0/);
      expect(() => restore(MEDIA)).to.throw(/other.1 can write.*tsctl service scale other=0/);
      expect(c.state.count("restore")).to.equal(0);
      stopOther();
      restore(MEDIA);
      update("other", OTHER);
      expect(c.nodesOf("other")).to.eql([]);
      step("restore", switchToRestored);
      expect([c.nodesOf("app"), c.nodesOf("other")]).to.eql([["n2"], ["n2"]]);
    });

    it("refuse a move until the inner volume is removed, and then follow it", () => {
      const remedy = `tsctl volume rm --force --node n2 ${TV}`;
      for (const name of [MEDIA, TV]) expect(() => beginMove(name)).to.throw(remedy);
      stopOther();
      expect(() => beginMove(MEDIA)).to.throw(remedy);
      report("n2", { removed: [TV] });
      move();
      update("other", OTHER);
      expect([c.nodesOf("app"), c.nodesOf("other")]).to.eql([["n3"], ["n3"]]);
    });

    it("refuse a move also without a volume", () => {
      stopOther();
      report("n2", { removed: [TV] });
      create("all", binding("/srv/media/all", {}, { serviceMode: ServiceMode.GLOBAL, replicas: 0 }));
      expect(() => beginMove(MEDIA)).to.throw(/all\..* can write.*--constraint-add 'node.id!=n2' all/);
    });
  });

  it("stay with files of their own on another node", () => {
    record("n1", TV);
    expect(create("other", binding("/srv/media/tv"))).to.eql(["n1"]);
    move();
    expect([c.nodesOf("app"), c.nodesOf("other")]).to.eql([["n3"], ["n1"]]);
  });

  for (const path of ["/srv/media/tv", "/srv"])
    it(`begin on its node if they write ${path}`, () => expect(create("other", binding(path))).to.eql(["n2"]));

  for (const path of ["/srv/media", "/srv/media/tv/", "/srv"])
    describe(`that read ${path}`, () => {
      beforeEach(() => expect(create("nginx", reading(path, { replicas: 1 }))).to.eql(["n2"]));

      it("run all replicas on its node", () => {
        update("nginx", reading(path, { replicas: 3 }));
        expect(c.nodesOf("nginx")).to.eql(["n2", "n2", "n2"]);
        c.changeNode("n1", (node) => ({ ...node, status: { ...node.status, absentSince: 1, since: c.ctx.now } }));
        expect(planRespread(c.state, [c.state.get("node", "n1")], c.ctx.now)).to.eql([]);
      });

      it("stay in a rebalance, and get their commands there", () => {
        const { moves, stays } = planRebalance(c.state, c.ctx.now);
        expect(moves).to.eql([]);
        expect(stays.find(({ service }) => service.id === c.service("nginx").id).reason).to.include(MEDIA);
        update("nginx", reading(path, { replicas: 0 }));
        expect(run("nginx").spec.placement.constraints).to.include("node.id==n2");
      });

      it("follow a move", () => {
        move(() => expect(c.nodesOf("nginx")).to.eql([]));
        expect([c.nodesOf("app"), c.nodesOf("nginx")]).to.eql([["n3"], ["n3"]]);
      });

      it("wait on a drained node, and follow a move from there", () => {
        c.changeNode("n2", (node) => ({ ...node, spec: { ...node.spec, availability: NodeAvailability.DRAIN } }));
        c.settle(600_000);
        expect(c.live("nginx")[0].status.error).to.include(`${MEDIA} is on n2`);
        move();
        expect(c.nodesOf("nginx")).to.eql(["n3"]);
      });

      it("follow a restore", () => {
        restore(MEDIA, "n3");
        record("n3", MEDIA);
        step("restore", switchToRestored);
        expect([c.nodesOf("app"), c.nodesOf("nginx")]).to.eql([["n3"], ["n3"]]);
      });

      it("wait after a loss, without one of their own", () => {
        c.run((tx) => giveUpVolumes(tx, c.ctx, removeNode(tx, c.ctx, { ref: "n2", force: true, members: [] })));
        c.settle(600_000);
        expect(c.nodesOf("nginx")).to.eql([]);
        expect([...c.state.all("loss")].map(({ service }) => service)).to.eql(["app"]);
      });
    });

  for (const [title, spec] of Object.entries({
    "another path": reading("/srv/media.conf"),
    "the whole host": reading("/"),
    "a folder that all nodes have": binding("/srv/media", { readOnly: true, sameOnAllNodes: true }),
    "a constraint for another node": reading("/srv/media", {}, on("n1")),
  }))
    it(`don't follow with ${title}`, () => expect(create("nginx", spec)).to.eql(["n1"]));

  it("neither follow nor hinder a move in a global service", () => {
    create("nginx", reading("/srv/media", { serviceMode: ServiceMode.GLOBAL, replicas: 0 }));
    const before = c.running("nginx");
    move();
    expect(c.running("nginx")).to.have.length(3).and.eql(before);
  });

  it("only delay a move while a command of the service runs", () => {
    run("app");
    c.settle();
    const obstacle = obstacleOf(c.state, beginMove(MEDIA));
    expect([obstacle.reason.includes("can write"), obstacle.remedy]).to.eql([true, undefined]);
  });

  it("refuse a restore in a job, which would not run again", () => {
    create("job", reading("/srv/media", { serviceMode: ServiceMode.REPLICATED_JOB }));
    expect(() => restore(MEDIA)).to.throw(/job.* uses bind.srv.media/);
  });

  it("follow only to a node with their network filesystem", () => {
    const spec = reading("/srv/media");
    spec.task.container.mounts.push({ type: "bind", source: "/nfs/cache", target: "/cache" });
    mountServer("n1");
    expect(create("first", spec)).to.eql(["n1"]);
    mountServer("n2");
    expect(create("second", spec)).to.eql(["n2"]);
  });

  for (const [title, spec] of Object.entries({
    reads: reading("/nfs"),
    writes: binding("/nfs"),
    "is pinned to a node": reading("/nfs", {}, on("n1")),
  }))
    it(`don't gather the services of a network filesystem around one that ${title}`, () => {
      update("load", { replicas: 0 });
      for (const id of ["n1", "n2", "n3"]) mountServer(id);
      create("backup", spec);
      const nodes = ["a", "b", "c", "d"].flatMap((name) => create(name, binding(`/nfs/${name}`)));
      expect(new Set(nodes).size).to.equal(3);
    });

  it("are free again when no service writes the path", () => {
    update("app", reading("/srv/media"));
    expect(create("nginx", reading("/srv/media", { replicas: 2 }))).to.have.members(["n1", "n3"]);
  });

  it("meet their writer if all are new", () => {
    c.create("nginx", reading("/srv/site", { replicas: 3 }));
    c.create("cms", binding("/srv/site", {}, {}, on("n2")));
    c.settle();
    expect(c.nodesOf("nginx")).to.eql(["n2", "n2", "n2"]);
  });

  it("meet a writer that waits for another service", () => {
    c.create("cms", binding("/srv/site", {}, { dependsOn: [{ service: "db" }] }));
    const nodes = create("nginx", reading("/srv/site", { replicas: 3 }));
    expect(c.nodesOf("cms")).to.eql([]);
    create("db", {});
    expect(nodes).to.eql(Array(3).fill(c.nodesOf("cms")[0]));
  });

  it("spread if their constraints keep them from the writer", () => {
    c.create("cms", binding("/srv/site", {}, { dependsOn: [{ service: "db" }] }, on("n2")));
    const elsewhere = { placement: { constraints: ["node.id!=n2"] } };
    for (const name of ["site", "media"])
      expect(create(name, reading(`/srv/${name}`, { replicas: 2 }, elsewhere))).to.have.members(["n1", "n3"]);
  });

  it("are joined by a later writer", () => {
    create("nginx", reading("/srv/site", {}, on("n2")));
    update("nginx", reading("/srv/site"));
    expect(create("cms", binding("/srv/site"))).to.eql(c.nodesOf("nginx"));
  });
});
