import { expect } from "chai";
import { createFile } from "#control-plane/operations/secrets/files.ts";
import { afterFailure, changeSeries, updateSeries } from "#control-plane/volumes/series.ts";
import { savedCluster, using } from "#control-plane/volumes/testing/saved-cluster.ts";
import { BackupSnapshot, Recovery, SharedFileSpec, UpdateState, UpdateStatus } from "#proto/gen/types.ts";
import { deployedDigest } from "./deployed.ts";
import { saveJobs } from "./save-jobs.ts";
import { followUnsavedChanges, type UnsavedChanges } from "./unsaved-changes.ts";

const YEARLY = "0 0 1 6 *";

describe("the next backup of the state", () => {
  let c: ReturnType<typeof savedCluster>;
  let changes: UnsavedChanges;
  let now: number;
  const pass = (seconds) => (now += seconds * 1_000);
  const elect = () => (changes = followUnsavedChanges(c.state, () => now));
  const due = () => {
    const job = saveJobs(c.state, now, new Map(), changes).find(({ subject }) => subject.id === "cluster");
    return job && (job.at === c.state.get("backup", "cluster").dueAt ? "scheduled" : (job.at - now) / 1_000);
  };
  const record = (id, more) => c.run((tx) => changeSeries(tx, id, (series) => ({ ...series, ...more })));
  const snapshot = (more) => BackupSnapshot.fromPartial({ id: `${now}`, at: now, ...more });
  const saveVolume = (more = {}) => record("data/db.1", { last: snapshot(more) });
  const saveState = () => {
    changes.noteBackup();
    record("cluster", { last: snapshot({ deployed: deployedDigest(c.state) }) });
  };
  const addSecret = () => {
    const spec = SharedFileSpec.fromPartial({ annotations: { name: `s${now}` }, secret: true, data: Buffer.from("x") });
    c.run((tx) => createFile(tx, c.ctx, { spec }));
  };
  const changeService = (more) => c.run((tx) => tx.put("service", { ...c.service("db"), ...more }));
  const setSchedule = (schedule) =>
    c.run((tx) => {
      const { spec } = tx.cluster();
      tx.put("cluster", {
        ...tx.cluster(),
        spec: { ...spec, backup: { ...spec.backup, schedule, isUnscheduled: schedule === "" } },
      });
      updateSeries(tx, now, () => false);
    });

  beforeEach(() => {
    now = Date.parse("2027-01-04T00:00Z");
    c = savedCluster(1);
    c.report("n1", { data: "db.1" });
    c.create("db", using(["data"], { backups: [{ volume: "data", schedule: YEARLY, consistent: "none" }] }));
    c.settle();
    setSchedule(YEARLY);
    elect();
    c.state.watch(({ events }) => events.map((event) => changes.note(event)));
    saveState();
    pass(600);
  });

  it("follows the last of several changes, and keeps a distance from the one before", () => {
    c.create("web");
    pass(40);
    addSecret();
    expect(due()).to.equal(60);
    pass(60);
    expect(due()).to.equal(0);
    saveState();
    expect(due()).to.equal("scheduled");
    addSecret();
    expect(due()).to.equal(300);
  });

  it("waits for an update, but not for ever, and not after the backup of a volume", () => {
    addSecret();
    changeService({ updateStatus: UpdateStatus.fromPartial({ state: UpdateState.UPDATE_UPDATING }) });
    expect(due()).to.equal(900);
    saveVolume();
    expect(due()).to.equal(0);
  });

  it("ignores scaling, and volumes that the saved state knows", () => {
    changeService({ spec: { ...c.service("db").spec, replicas: 2 } });
    expect(due()).to.equal("scheduled");
    saveVolume();
    expect(due()).to.equal("scheduled");
    saveVolume({ createdAt: now });
    expect(due()).to.equal(0);
  });

  it("notices that a service is stopped or started", () => {
    changeService({ spec: { ...c.service("db").spec, replicas: 0 } });
    expect(due()).not.to.equal("scheduled");
    saveVolume();
    expect(due()).to.equal(0);
  });

  it("backs off after failures", () => {
    addSecret();
    const delays = [1, 2, 3].map(() => {
      changes.noteBackup();
      record(
        "cluster",
        afterFailure(c.state.get("backup", "cluster"), { requested: 0, beganAt: now, now }, "x", false),
      );
      return due();
    });
    expect(delays).to.deep.equal([5, 30, 300]);
  });

  it("survives an election, but does not follow a recovery", () => {
    addSecret();
    elect();
    pass(60);
    expect(due()).to.equal(0);
    record("cluster", { recovery: Recovery.fromPartial({ state: c.state.get("backup", "cluster").last }) });
    elect();
    expect(due()).to.equal("scheduled");
  });

  it("needs a schedule", () => {
    setSchedule("");
    addSecret();
    saveVolume();
    expect(due()).to.equal(undefined);
  });
});
