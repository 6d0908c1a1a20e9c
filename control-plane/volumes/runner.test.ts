import { expect } from "chai";
import { RestoreVolumeRequest } from "#proto/gen/control.ts";
import { BackupSeries, BackupSnapshot, RestorePhase } from "#proto/gen/types.ts";
import { awaitedBy, awaitedForUrgent } from "./admission.ts";
import { createCleanup } from "./backup/cleanup-job.ts";
import { changeCheck } from "./backup/damage.ts";
import { beginRestore } from "./restore/begin.ts";
import { cancelBackups, requestBackups } from "./series.ts";
import { savedCluster, using } from "./testing/saved-cluster.ts";
import { workingLeader } from "./testing/working-leader.ts";
import { volumeTroubles } from "./troubles.ts";

const DAY_MS = 86_400_000;

describe("the jobs of several teams on one node", () => {
  const TEAMS = ["a", "b", "c", "d"];
  let c: ReturnType<typeof savedCluster>;
  let leader: ReturnType<typeof workingLeader>;
  const forever = () => new Promise(() => {});
  const withPolicy = (volume, more = {}) =>
    using([volume], { backups: [{ volume, schedule: "0 0 1 6 *", consistent: "pause", ...more }] });
  const series = (name) => c.state.get("backup", `${name}/${name}.1`);
  const saved = () => TEAMS.filter((name) => series(name).last);
  const backUp = (...volumes) => {
    c.run((tx) => requestBackups(tx, c.ctx.now, volumes));
    return leader.pass(2);
  };
  const cancel = (volume) => c.run((tx) => cancelBackups(tx, c.ctx.now, volume));
  const giveCommand = (name, more = {}) => c.update(name, withPolicy(name, { before: ["dump"], ...more }));

  beforeEach(() => {
    c = savedCluster(1);
    c.report("n1", Object.fromEntries(TEAMS.map((name) => [name, `${name}.1`])));
    for (const name of TEAMS) c.create(name, withPolicy(name));
    c.settle();
    leader = workingLeader(c);
    leader.agents.command = forever;
  });

  it("save and clean up while commands hang, and report these", async () => {
    for (const name of ["a", "b", "c"]) giveCommand(name);
    await backUp("a", "b", "c");
    await backUp("d");
    expect([saved(), series("d").needsCleanup]).to.deep.equal([["d"], false]);
    await leader.pass(60);
    expect(volumeTroubles(c.state, c.ctx.now)[0]).to.deep.include({
      volumes: ["a"],
      reason: "it waits for its command `before`",
    });
  });

  it("save while an upload hangs", async () => {
    leader.agents.upload = (volume) => volume === "a" && forever();
    await backUp("a");
    await backUp("b");
    expect(saved()).to.deep.equal(["b"]);
  });

  it("clean up in the end, although long uploads always overlap", () => {
    const cleanupJobs = createCleanup();
    c.run((tx) => tx.put("backup", BackupSeries.fromPartial({ id: "cluster", needsCleanup: true })));
    c.run((tx) => changeCheck(tx, { triedAt: 100 * DAY_MS }));
    const upload = { locks: [], subject: { table: "backup" } };
    const waitsOn = (day) => {
      const [{ patienceMs = 0 }] = cleanupJobs(c.state, day * DAY_MS);
      return awaitedForUrgent(upload, [{ job: upload, workingSince: 0 }], DAY_MS / 24, patienceMs) !== undefined;
    };
    expect([0, 1.1, 3].map(waitsOn)).to.deep.equal([false, false, true]);
  });

  it("restore while a download hangs", async () => {
    leader.agents.prepare = (volume) => volume === "a" && forever();
    for (const volume of ["a", "b"]) {
      const owners = [{ volume, service: volume, slot: 1 }];
      const snapshot = BackupSnapshot.fromPartial({ id: "aaaa1111", volume, series: `${volume}/${volume}.1`, owners });
      const request = RestoreVolumeRequest.fromPartial({ name: volume, snapshot: "aaaa" });
      c.run((tx) => beginRestore(tx, c.ctx, request, [snapshot]));
      await leader.pass(5);
    }
    expect([...c.state.all("restore")].map(({ phase }) => phase)).to.deep.equal([
      RestorePhase.RESTORE_FETCHING,
      RestorePhase.RESTORE_DONE,
    ]);
  });

  it("need a place in the queue again after their command, and say so", async () => {
    const ended = Promise.withResolvers();
    leader.agents.command = () => ended.promise;
    leader.agents.upload = (volume) => volume !== "a" && forever();
    giveCommand("a");
    await backUp(...TEAMS);
    ended.resolve();
    await leader.pass(2);
    expect([saved(), series("a").activity.text]).to.deep.equal([[], "waits for other backups of its node"]);
    cancel("b");
    await leader.pass(2);
    expect([saved(), series("a").activity]).to.deep.equal([["a"], undefined]);
  });

  it("start over with a corrected policy", async () => {
    giveCommand("a");
    await backUp("a");
    c.update("a", withPolicy("a"));
    await leader.pass(2);
    expect([saved(), leader.agents.openStreams]).to.deep.equal([["a"], 0]);
  });

  it("skip a scheduled backup that is cancelled", async () => {
    giveCommand("a", { schedule: "* * * * *" });
    await leader.pass(61);
    expect(leader.agents.openStreams).to.equal(1);
    cancel("a");
    await leader.pass(10);
    expect([leader.agents.openStreams, series("a").failure.reason]).to.deep.equal([0, "it was cancelled"]);
    expect(() => cancel("a")).to.throw("no backup of a runs or waits");
    await leader.pass(60);
    expect(leader.agents.openStreams).to.equal(1);
  });
});

describe("the admission of jobs", () => {
  const save = (team) => ({ locks: [], subject: { table: "backup" }, queue: { name: "n1", team } });
  const working = (job) => [{ job, workingSince: 0 }];
  const [cleanup, move] = [{ locks: "all" }, { locks: [], needsNoRepository: true }];

  it("gives a team one place in a queue", () => {
    expect(awaitedBy(save("a"), working(save("a")))).to.equal("another backup of its stack");
  });

  it("separates the cleanup from backups, but not from moves", () => {
    const waitsWith = (job) => [awaitedBy(job, working(cleanup)), awaitedBy(cleanup, working(job))].map(Boolean);
    expect([waitsWith(save("a")), waitsWith(move)]).to.deep.equal([
      [true, true],
      [false, false],
    ]);
  });

  it("lets no backup wait for an overdue cleanup that waits for a long job", () => {
    const waits = [1_000, 61_000].map((now) => awaitedForUrgent(save("b"), working(save("a")), now, 60_000));
    expect(waits).to.deep.equal(["the removal of old snapshots", undefined]);
  });
});
