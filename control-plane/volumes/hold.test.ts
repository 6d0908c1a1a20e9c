import { expect } from "chai";
import { MoveVolumeRequest, RestoreVolumeRequest, Volume } from "#proto/gen/control.ts";
import {
  BackupSnapshot,
  MovePhase,
  NodeAvailability,
  NodeState,
  RestartCondition,
  RestorePhase,
} from "#proto/gen/types.ts";
import { isRequested } from "#proto/model/backup.ts";
import { moveVolume } from "./move/begin.ts";
import { beginRestore, cancelRestores } from "./restore/begin.ts";
import { requestBackups } from "./series.ts";
import { savedCluster, using } from "./testing/saved-cluster.ts";
import { workingLeader } from "./testing/working-leader.ts";
import { volumeTroubles } from "./troubles.ts";

let c: ReturnType<typeof savedCluster>;
let leader: ReturnType<typeof workingLeader>;

const POLICY = { volume: "data-{{.Task.Slot}}", schedule: "0 0 1 6 *", consistent: "stop" };
const db = (more = {}) => using([POLICY.volume], { replicas: 3, backups: [POLICY], ...more });

/** db.1 to db.3 run on n1 to n3, and n4 is empty. */
const setUp = (more = {}) => {
  c = savedCluster(4);
  for (const slot of [1, 2, 3]) c.report(`n${slot}`, { [`data-${slot}`]: `db.${slot}`, other: "" });
  c.create("db", db(more));
  c.settle();
  leader = workingLeader(c);
};
const setState = (id, state) => c.changeNode(id, (node) => ({ ...node, status: { ...node.status, state } }));
/** New tasks of this slot don't get healthy. */
const stall = (slot) => {
  c.cluster.fate = (task) => (task.slot === slot ? "hang" : "run");
};
const updateUpTo = async (slot, more = {}) => {
  stall(slot);
  c.update("db", db({ task: { forceUpdate: 1 }, ...more }));
  await leader.pass(20);
};
const recover = async () => {
  stall(undefined);
  setState("n2", NodeState.NODE_READY);
  await leader.pass(60);
};
const record = (table) => [...c.state.all(table)].find(({ volume, volumes }) => (volume ?? volumes[0]) === "data-1");
const awaited = (table) => record(table).budgetWait?.replicas;

const move = (more = {}) => {
  const request = MoveVolumeRequest.fromPartial({ name: "data-1", to: "n4", ...more });
  c.run((tx) => moveVolume(tx, c.ctx, request, [Volume.fromPartial({ name: "data-1", nodeId: "n1" })]));
};
const backUp = (...volumes) => c.run((tx) => requestBackups(tx, c.ctx.now, volumes));
const restore = (slot = 1) => {
  const volume = `data-${slot}`;
  const owners = [{ volume, service: "db", slot }];
  const snapshot = BackupSnapshot.fromPartial({ id: "aaaa1111", volume, series: `${volume}/db.${slot}`, owners });
  c.run((tx) =>
    beginRestore(tx, c.ctx, RestoreVolumeRequest.fromPartial({ name: volume, snapshot: "aaaa" }), [snapshot]),
  );
};

describe("a move while another replica is down", () => {
  beforeEach(async () => {
    setUp();
    setState("n2", NodeState.NODE_DOWN);
    move();
    await leader.pass(5);
  });

  it("stops nothing, and goes on when that replica is back", async () => {
    expect(c.nodesOf("db")).to.include.members(["n1", "n3"]);
    expect(awaited("move")).to.deep.equal(["db.2"]);
    expect(record("move").message).to.include("db.2");
    await recover();
    expect(record("move")).to.include({ phase: MovePhase.MOVE_DONE, stops: 1, interruptions: 0, isRelayed: false });
    expect([c.nodesOf("db"), awaited("move")]).to.deep.equal([["n4", "n2", "n3"], undefined]);
  });

  it("neither copies nor writes while it waits, also under a new leader", async () => {
    const before = [record("move"), leader.agents.requests.length];
    await leader.pass(600);
    leader.elect();
    await leader.pass(60);
    expect([record("move"), leader.agents.requests.length]).to.deep.equal(before);
    await recover();
    expect(record("move").phase).to.equal(MovePhase.MOVE_DONE);
  });

  it("goes on when the parallelism is raised", async () => {
    c.update("db", db({ update: { parallelism: 2 } }));
    await leader.pass(30);
    expect(record("move").phase).to.equal(MovePhase.MOVE_DONE);
  });

  for (const [what, end] of Object.entries({
    "it is cancelled": () => move({ cancel: true }),
    "its destination is removed": () => c.run((tx) => tx.delete("node", "n4")),
    "its destination is drained": () =>
      c.changeNode("n4", (node) => ({ ...node, spec: { ...node.spec, availability: NodeAvailability.DRAIN } })),
  }))
    it(`ends if ${what}`, async () => {
      end();
      await leader.pass(5);
      expect(record("move")).to.include({ phase: MovePhase.MOVE_FAILED, stops: 0 });
      expect(awaited("move")).to.equal(undefined);
    });

  it("goes on when the deadline of a drain has stopped its task", async () => {
    c.changeNode("n1", (node) => ({
      ...node,
      drainDeadline: c.ctx.now + 5_000,
      spec: { ...node.spec, availability: NodeAvailability.DRAIN },
    }));
    await leader.pass(30);
    expect([record("move").phase, c.nodesOf("db")[0]]).to.deep.equal([MovePhase.MOVE_DONE, "n4"]);
  });
});

describe("a move that can't go on", () => {
  const troubles = () => volumeTroubles(c.state, c.ctx.now).map(({ reason, hasFailed }) => [reason, hasFailed]);
  beforeEach(() => {
    setUp();
    leader.agents.fullNodes = ["n4", "n2"];
  });

  it("takes the next node with room, if no user has chosen one", async () => {
    move({ to: "" });
    await leader.pass(30);
    expect(record("move")).to.include({ phase: MovePhase.MOVE_DONE, toNodeId: "n3", stops: 1 });
    expect(troubles()).to.deep.equal([]);
  });

  it("is reported as failed until it is repeated, unless it was cancelled", async () => {
    move();
    await leader.pass(5);
    expect([troubles(), record("move").stops]).to.deep.equal([[["n4: no room", true]], 0]);
    move({ to: "" });
    move({ cancel: true });
    await leader.pass(60);
    expect([troubles(), c.nodesOf("db")[0]]).to.deep.equal([[], "n1"]);
  });

  it("is reported while its task does not start", async () => {
    stall(1);
    move({ to: "n3" });
    await leader.pass(60);
    expect(troubles()).to.deep.equal([["db.1 does not run there yet", false]]);
  });
});

describe("a move during an update", () => {
  it("waits for its end, even if the budget has room", async () => {
    setUp();
    await updateUpTo(2, { update: { parallelism: 2 } });
    move();
    await leader.pass(60);
    expect([awaited("move"), record("move").stops]).to.deep.equal([["db.2"], 0]);
    await recover();
    expect(record("move")).to.include({ phase: MovePhase.MOVE_DONE, interruptions: 0 });
  });
});

describe("a backup that stops its tasks", () => {
  const expectWaiting = (replica) =>
    expect([awaited("backup"), record("backup").failure]).to.deep.equal([[replica], undefined]);
  const expectSaved = () => {
    expect([record("backup").last?.id, awaited("backup")]).to.deep.equal(["0123abcd", undefined]);
    expect(c.running("db")).to.have.length(3);
  };
  const expectFailure = (reason) => {
    expect(record("backup").failure.reason).to.equal(reason);
    expect([isRequested(record("backup")), awaited("backup")]).to.deep.equal([false, undefined]);
  };

  beforeEach(() => setUp());

  it("keeps the task", async () => {
    stall(1);
    backUp("data-1");
    await leader.pass(5);
    restore(2);
    await leader.pass(5);
    expect([...c.state.all("restore")][0].budgetWait.replicas).to.deep.equal(["db.1"]);
    await recover();
    expectSaved();
    expect(c.tasks("db").filter(({ slot }) => slot === 1)).to.have.length(1);
  });

  for (const [order, steps] of Object.entries({
    before: [() => backUp("data-1"), move],
    after: [move, () => backUp("data-1")],
  }))
    it(`shares the stop of a move if it is requested ${order} it`, async () => {
      const [uploaded, sources] = [Promise.withResolvers(), []];
      leader.agents.upload = (_, nodeId) => sources.push(nodeId) && uploaded.promise;
      setState("n2", NodeState.NODE_DOWN);
      for (const step of steps) {
        step();
        await leader.pass(5);
      }
      await recover();
      expect(record("move").activity?.text).to.equal("waits for the backup of the original");
      uploaded.resolve();
      await leader.pass(5);
      expectSaved();
      expect([sources, record("move").phase]).to.deep.equal([["n1"], MovePhase.MOVE_DONE]);
      expect(c.tasks("db").filter(({ slot }) => slot === 1)).to.have.length(2);
    });

  it("saves the new copy for a request after the switch of a move", async () => {
    const [uploaded, sources] = [Promise.withResolvers(), []];
    leader.agents.upload = (_, nodeId) => sources.push(nodeId) && uploaded.promise;
    move();
    backUp("data-1");
    await leader.pass(10);
    backUp("data-1");
    uploaded.resolve();
    await leader.pass(30);
    expect(sources).to.deep.equal(["n1", "n4"]);
  });

  it("waits for an update, while its node saves other volumes", async () => {
    await updateUpTo(2);
    backUp("data-1");
    await leader.pass(60);
    leader.elect();
    backUp("other");
    await leader.pass(60);
    expectWaiting("db.2");
    expect(c.state.get("backup", "other/@n1")).to.include({ answered: 1, needsCleanup: false });
    await recover();
    expectSaved();
  });

  it("waits if it loses its turn during the first copy", async () => {
    const copied = Promise.withResolvers();
    leader.agents.prepare = () => copied.promise;
    backUp("data-1");
    await leader.pass(1);
    await updateUpTo(2);
    copied.resolve();
    await leader.pass(60);
    expectWaiting("db.2");
    await recover();
    expectSaved();
    expect(leader.agents.requests).to.deep.equal(["backup", "backup"]);
  });

  it("waits for a moved task in which it must run a command", async () => {
    setUp({ backups: [{ ...POLICY, before: ["sync"] }] });
    stall(1);
    move();
    await leader.pass(5);
    backUp("data-1");
    await leader.pass(60);
    expectWaiting("db.1");
    await recover();
    expectSaved();
  });

  it("fails when the other replica counts as broken", async () => {
    setState("n2", NodeState.NODE_DOWN);
    backUp("data-1");
    await leader.pass(200);
    expectWaiting("db.2");
    await leader.pass(120);
    expectFailure("db.1 can't be stopped: db.2 does not run either");
  });

  it("fails if an update takes too long", async () => {
    await updateUpTo(undefined, { update: { parallelism: 1, delayMs: 3_600_000 } });
    backUp("data-1");
    await leader.pass(10);
    expect(record("backup").budgetWait).to.deep.include({ service: "db", replicas: [] });
    await leader.pass(1_800);
    expectFailure("after 30 minutes, it still waits for the update of db");
  });

  it("no longer waits when a restore takes its place", async () => {
    await updateUpTo(2);
    backUp("data-1");
    await leader.pass(5);
    restore();
    await leader.pass(5);
    expect([awaited("backup"), awaited("restore")]).to.deep.equal([undefined, ["db.2"]]);
  });
});

describe("a restore", () => {
  const expectPhase = (phase) =>
    expect([record("restore").phase, awaited("restore")]).to.deep.equal([phase, undefined]);

  it("does not run a task with the restart condition none again", async () => {
    setUp({ replicas: 1, task: { restart: { condition: RestartCondition.RESTART_NONE } } });
    restore();
    await leader.pass(60);
    expectPhase(RestorePhase.RESTORE_DONE);
    expect([c.tasks("db").length, c.running("db").length]).to.deep.equal([1, 0]);
  });

  it("waits neither for a replica that is down nor for another restore", async () => {
    setUp();
    setState("n2", NodeState.NODE_DOWN);
    stall(3);
    restore(3);
    await leader.pass(5);
    restore();
    await leader.pass(5);
    expectPhase(RestorePhase.RESTORE_DONE);
  });

  describe("that is interrupted after it has stopped the task", () => {
    beforeEach(async () => {
      setUp({ replicas: 1 });
      leader.agents.exchange = () => new Promise(() => {});
      restore();
      await leader.pass(5);
      expect(c.nodesOf("db")).to.deep.equal([]);
      leader.agents.exchange = async () => {};
    });

    for (const [title, hasSwitched, nodes] of [
      ["lets it run during the next download", false, ["n1"]],
      ["keeps it stopped until a node that has switched confirms that", true, []],
    ])
      it(title, async () => {
        const prepared = Promise.withResolvers();
        Object.assign(leader.agents, { hasSwitched, prepare: () => prepared.promise });
        leader.elect();
        await leader.pass(5);
        expect(c.nodesOf("db")).to.deep.equal(nodes);
        prepared.resolve();
        await leader.pass(10);
        expectPhase(RestorePhase.RESTORE_DONE);
        expect([c.nodesOf("db"), leader.agents.openStreams]).to.deep.equal([["n1"], 0]);
      });

    it("says that a lost node may have switched", async () => {
      setState("n1", NodeState.NODE_DOWN);
      await leader.pass(2);
      expect(record("restore").message).to.include("may have switched");
    });
  });

  describe("that waits for an updated replica", () => {
    beforeEach(async () => {
      setUp();
      await updateUpTo(2);
      restore();
      await leader.pass(5);
      expect([awaited("restore"), c.nodesOf("db")]).to.deep.equal([["db.2"], ["n1", "n3"]]);
    });

    it("goes on when that serves, without another download", async () => {
      await recover();
      expectPhase(RestorePhase.RESTORE_DONE);
      expect([leader.agents.requests, c.running("db").length]).to.deep.equal([["restore"], 3]);
    });

    it("gets its turn before the update takes the next replica", async () => {
      stall(undefined);
      c.cluster.agentStep();
      await new Promise(setImmediate);
      expect(c.live("db").find(({ slot }) => slot === 1).createReason.code).to.equal("restore");
    });

    it("goes on when that counts as broken", async () => {
      await leader.pass(310);
      expectPhase(RestorePhase.RESTORE_DONE);
    });

    it("can be cancelled", () => {
      c.run((tx) => cancelRestores(tx, c.ctx, { name: "data-1", snapshot: "" }));
      expectPhase(RestorePhase.RESTORE_FAILED);
    });

    it("does not claim to wait during the download of a new leader", async () => {
      leader.agents.prepare = () => new Promise(() => {});
      leader.elect();
      await leader.pass(1);
      expectPhase(RestorePhase.RESTORE_FETCHING);
    });
  });
});
