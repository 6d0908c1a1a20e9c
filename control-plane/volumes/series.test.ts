import { expect } from "chai";
import { findingsOf } from "#diagnosis/findings/findings.ts";
import { emptyRecords } from "#diagnosis/records/changes.ts";
import { clusterOf } from "#diagnosis/records/cluster.ts";
import { clusterRecord } from "#diagnosis/records/records-of.ts";
import { QuorumStatusResponse } from "#proto/gen/quorum.ts";
import { BackupSnapshot, SavedImage } from "#proto/gen/types.ts";
import { isRequested, LATE_AFTER_MS, snapshotFlags, snapshotOf } from "#proto/model/backup.ts";
import { backupMetrics } from "./backup/metrics.ts";
import { saveJobs } from "./backup/save-jobs.ts";
import { stopWriters } from "./backup/stop-writers.ts";
import { createNodeAccess } from "./node-access.ts";
import { afterFailure, afterSuccess, nextAttempt, requestBackups, troubledSeries, updateSeries } from "./series.ts";
import { savedCluster, using } from "./testing/saved-cluster.ts";

const HOUR = 3_600_000;
const hourly = (volume) => ({ backups: [{ volume, schedule: "0 * * * *", consistent: "stop" }] });

describe("the series of backups", () => {
  let c: ReturnType<typeof savedCluster>;
  const update = (now = 1, isRunning = false) => {
    c.run((tx) => updateSeries(tx, now, () => isRunning));
    return [...c.state.all("backup")].filter(({ volume }) => volume !== "");
  };
  const places = () => update().map(({ id, nodeId }) => `${id} ${nodeId}`);
  const attempt = (series, now) => ({ requested: series.requested, beganAt: now, now });
  const codesAt = (now) => {
    const records = emptyRecords();
    const status = QuorumStatusResponse.fromPartial({ troubledBackups: troubledSeries(c.state, now) });
    records.cluster.set("cluster", clusterRecord(status));
    records.source.set("state", { at: now, error: "" });
    return findingsOf(clusterOf(records, now)).flatMap(({ code }) => (code.startsWith("backup") ? code : []));
  };

  beforeEach(() => {
    c = savedCluster(3);
    c.report("n1", { data: "db.1", other: "" });
    c.create("db", using(["data"], hourly("data")));
    c.settle();
  });

  it("follow the copy in use, and not an old one of the same replica", () => {
    c.report("n2", { data: "db.1" });
    expect(places()).to.deep.equal(["data/db.1 n1"]);
    c.update("db", using(["data"]));
    expect(update()).to.have.nested.property("0.dueAt", 0);
    expect(c.service("db").specVersion).to.equal(1);
    for (const id of ["n1", "n2"]) c.report(id, {});
    expect(places()).to.deep.equal([]);
  });

  it("have a finding while the scheduled backups of the state lack an image", () => {
    c.run((tx) => requestBackups(tx, 1, []));
    const images = [SavedImage.fromPartial({ name: "app:1", isInUse: true, error: "no node has it" })];
    c.run((tx) => tx.put("backup", { ...tx.get("backup", "cluster"), schedule: "0 * * * *", images }));
    expect(codesAt(1)).to.eql(["backup_missing", "backup_incomplete"]);
  });

  it("exist for each replica, also with a template in the name", () => {
    c.create("kv", using(["kv-{{.Task.Slot}}"], { replicas: 2, ...hourly("kv-{{.Task.Slot}}") }));
    c.report("n2", { "kv-1": "kv.1", "kv-2": "kv.2", "replaced-abc-kv-1": "kv.1" });
    expect(places()).to.have.members(["data/db.1 n1", "kv-1/kv.1 n2", "kv-2/kv.2 n2"]);
  });

  it("are due until one succeeds, and are tried less and less often", () => {
    let [series] = update();
    series = { ...series, schedule: "0 0 * * *" };
    const delays = [];
    for (let now = HOUR; delays.length < 6; now = nextAttempt(series)) {
      series = afterFailure(series, attempt(series, now), "no luck", false);
      delays.push(nextAttempt(series) - now);
    }
    expect(delays.slice(0, 5)).to.deep.equal([5_000, 30_000, 300_000, HOUR, 4 * HOUR]);
    expect([nextAttempt(series), series.dueAt, series.failure.since]).to.deep.equal([24 * HOUR, HOUR, HOUR]);
    const saved = afterSuccess(series, attempt(series, 25 * HOUR), BackupSnapshot.fromPartial({ id: "a" }));
    expect([nextAttempt(saved), saved.failure]).to.deep.equal([48 * HOUR, undefined]);
  });

  it("answer a request after three interruptions or one error, but not with a backup that began before it", () => {
    const [before] = update();
    const [asked] = c.run((tx) => requestBackups(tx, 1, ["data"]));
    expect(isRequested(afterSuccess(asked, attempt(before, 2), BackupSnapshot.fromPartial({})))).to.equal(true);
    const fail = (series, isPassing = true) => afterFailure(series, attempt(series, 2), "", isPassing);
    expect([fail(fail(asked)), fail(fail(fail(asked))), fail(asked, false)].map(isRequested)).to.deep.equal([
      true,
      false,
      false,
    ]);
    expect(c.run((tx) => requestBackups(tx, 1, [])).map(({ id }) => id)).to.deep.equal(["data/db.1", "cluster"]);
    expect(c.run((tx) => requestBackups(tx, 1, ["other"]))[0].id).to.equal("other/@n1");
    expect(() => c.run((tx) => requestBackups(tx, 1, ["data", "dta"]))).to.throw("there is no volume dta");
  });

  it("have a finding and a metric when they have no snapshot, are late or fail", () => {
    const [series] = update();
    const late = HOUR + LATE_AFTER_MS;
    expect([codesAt(late - 1), codesAt(late)]).to.deep.equal([["backup_missing"], ["backup_late"]]);
    expect(backupMetrics(c.state, late).tswarm_cluster_backup_late).to.deep.equal({ "data/db.1": 1, cluster: 0 });
    c.run((tx) => tx.put("backup", afterFailure(series, attempt(series, HOUR), "no luck", false)));
    expect(codesAt(late)).to.deep.equal(["backup_failed"]);
    const failed = c.state.get("backup", series.id);
    c.run((tx) => tx.put("backup", afterSuccess(failed, attempt(failed, late), BackupSnapshot.fromPartial({}))));
    expect(codesAt(late)).to.deep.equal([]);
  });

  it("keep a new task waiting only while the leader saves its volume", () => {
    const [series] = update();
    c.run((tx) => stopWriters(tx, c.ctx, series));
    c.run((tx) => tx.delete("task", c.live("db")[0].id));
    update(1, true);
    c.settle();
    expect(c.running("db")).to.deep.equal([]);
    expect(c.live("db")[0].status.error).to.include("data is being saved");
    update(1, false);
    c.settle();
    expect(c.nodesOf("db")).to.deep.equal(["n1"]);
  });

  it("take from a node's answer only what the leader can't know", async () => {
    c.run((tx) => requestBackups(tx, 1, ["data"]));
    const saveWith = (answer) => {
      const frame = { $case: "saved", value: BackupSnapshot.fromPartial(answer) };
      const broker = { open: () => ({ frames: [{ frame: { $case: "backup", value: { frame } } }] }) };
      const replicated = { state: c.state, write: (operation) => ({ value: c.run((tx) => operation(tx, c.ctx)) }) };
      return saveJobs(c.state, 1, new Map())[0].run({
        replicated,
        broker,
        access: createNodeAccess(c.state, async (own) => own),
        clock: { now: () => 1 },
        signal: new AbortController().signal,
      });
    };
    expect(await saveWith({ id: "" }).catch(String)).to.include("has reported the id");
    await saveWith({ id: "0123abcd", series: "cluster", bytes: 7, at: Number.MAX_SAFE_INTEGER, createdAt: 5 });
    expect(update()[0].last).to.include({ id: "0123abcd", series: "data/db.1", bytes: 7, at: 0, createdAt: 5 });
  });

  it("are found again by the tags of their snapshots", () => {
    const owners = [{ volume: "data", service: "a.b", slot: 2 }];
    const snapshot = {
      id: "0123abcd",
      series: "data/a.b.2",
      volume: "data",
      owners,
      node: "n1",
      at: 1_000,
      bytes: 7,
      createdAt: 5,
      clusterId: "c",
    };
    const tags = snapshotFlags(snapshot)[1].replace("--tag=", "").split(",");
    const listed = { id: "0123abcdef", time: "1970-01-01T01:00:01.000000123+01:00", hostname: "n1" };
    expect(() => snapshotOf({ ...listed, tags: ["format=2", ...tags] })).to.throw("a newer tswarm");
    expect([snapshotOf({ ...listed, tags }), snapshotOf({ ...listed, tags: null })]).to.deep.equal([
      snapshot,
      undefined,
    ]);
  });
});
