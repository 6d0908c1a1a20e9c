import { expect } from "chai";
import { requestBackups, updateSeries } from "#control-plane/volumes/series.ts";
import { savedCluster, using } from "#control-plane/volumes/testing/saved-cluster.ts";
import { workingLeader } from "#control-plane/volumes/testing/working-leader.ts";
import { BackupSnapshot, RestorePhase, VolumeRestore } from "#proto/gen/types.ts";
import { snapshotFlags } from "#proto/model/backup.ts";
import { changedBackup } from "#tsctl/cluster/backup-flags.ts";
import { forgetCommands } from "./cleanup-job.ts";
import { allPoliciesIn } from "./policies.ts";
import { backupStatus } from "./status.ts";

const DAILY = "0 3 * * *";
const NO_BACKUP = { "tswarm.backup": "false" };
const excluding = (volume) => ({ backups: [{ volume, consistent: "pause", isExcluded: true }] });
const mounting = (...mounts) => ({ task: { container: { mounts } } });

describe("a repository", () => {
  let c: ReturnType<typeof savedCluster>;
  const configure = (flags) => c.configure(changedBackup(c.state.cluster().spec.backup, flags));
  const schedules = () => {
    c.run((tx) => updateSeries(tx, 1, () => false));
    return Object.fromEntries([...c.state.all("backup")].map(({ id, schedule }) => [id, schedule]));
  };
  const requested = (...names) => c.run((tx) => requestBackups(tx, 1, names)).map(({ id }) => id);

  beforeEach(() => {
    c = savedCluster(1);
    c.configure({ isUnscheduled: undefined });
    c.report("n1", { data: "db.1", stray: "" });
  });

  it("means a daily backup of the state and of each kind of data", () => {
    const bind = { type: "bind", source: "/srv/db", target: "/b" };
    c.create("db", mounting({ type: "volume", source: "data", target: "/d" }, { type: "volume", target: "/a" }, bind));
    c.run((tx) => tx.put("service", { ...c.service("db"), data: { name: "", imageVolumes: ["/var/lib/db"] } }));
    const volumes = ["data", "db.1.a", "bind.srv.db", "db.1.var.lib.db"];
    c.report("n1", { ...Object.fromEntries(volumes.map((name) => [name, "db.1"])), "db.1.former": "db.1" });
    const ids = [...volumes.map((name) => `${name}/db.1`), "cluster"];
    expect(schedules()).to.deep.equal(Object.fromEntries(ids.map((id) => [id, DAILY])));
    expect(requested()).to.have.members(ids);
  });

  it("has one schedule for all that have none, which can be turned off and on", () => {
    c.report("n1", { data: "db.1", own: "kv.1" });
    c.create("db", using(["data"], { backups: [{ volume: "data", consistent: "stop" }] }));
    c.create("kv", using(["own"], { backups: [{ volume: "own", consistent: "pause", schedule: "5 * * * *" }] }));
    for (const [backupSchedule, common] of [
      [undefined, DAILY],
      ["none", ""],
      [undefined, ""],
      ["0 9 * * *", "0 9 * * *"],
    ]) {
      configure({ backupSchedule });
      expect(schedules()).to.deep.equal({ "data/db.1": common, "own/kv.1": "5 * * * *", cluster: common });
      expect(requested()).to.have.length(3);
    }
  });

  const exclusions = {
    "x-backup: false": using(["data"], excluding("data")),
    "a label of the mount": mounting({ type: "volume", source: "data", target: "/d", labels: NO_BACKUP }),
    "a label of the service": using(["data"], { annotations: { labels: NO_BACKUP } }),
  };
  for (const [name, settings] of Object.entries(exclusions))
    it(`saves a volume with ${name} only by its name`, () => {
      c.create("db", settings);
      const status = backupStatus(c.state, 1, { snapshots: [], incomplete: "" });
      expect(status.find(({ kind }) => kind === "volume")).to.include({ state: "excluded", isProblem: false });
      expect([requested(), requested("data")]).to.deep.equal([["cluster"], ["data/db.1"]]);
      expect(schedules()["data/db.1"]).to.equal("");
    });

  it("knows the policy of a bind mount by its target", () => {
    c.report("n1", { "bind.srv.media": "db.1" });
    c.create("db", { ...mounting({ type: "bind", source: "/srv/media", target: "/m" }), ...excluding("/m") });
    expect(requested()).to.deep.equal(["cluster"]);
  });

  it("saves an excluded volume if another service writes to it, but not if that only reads", () => {
    c.create("db", using(["data"], excluding("data")));
    c.create("reader", mounting({ type: "volume", source: "data", target: "/d", readOnly: true }));
    expect(requested()).to.deep.equal(["cluster"]);
    c.create("writer", using(["data"]));
    expect(requested()).to.include("data/db.1");
  });

  it("is not enough for `backup status` while a volume has no snapshot", () => {
    c.create("db", using(["data"]));
    const status = backupStatus(c.state, 1, { snapshots: [], incomplete: "" });
    expect(status.find(({ kind }) => kind === "volume")).to.include({ state: "unsaved", isProblem: true });
  });

  it("counts the snapshot from which a recovery has made a volume", () => {
    c.create("db", using(["data"]));
    const restore = { id: "r", volume: "data", series: "data/db.1", nodeId: "n1", snapshot: "0123abcd", snapshotAt: 7 };
    const phase = RestorePhase.RESTORE_DONE;
    c.run((tx) => tx.put("restore", VolumeRestore.fromPartial({ ...restore, phase, isRecovery: true })));
    schedules();
    expect(c.state.get("backup", "data/db.1").last).to.include({ id: "0123abcd", at: 7 });
  });

  it("removes by default only snapshots that were made under the default retention", async () => {
    c.configure({ isUnscheduled: true, keepsAll: true });
    c.create("db", using(["data"]));
    const leader = workingLeader(c);
    requested("data");
    await leader.pass(2);
    c.configure({ keepsAll: undefined });
    const series = c.state.get("backup", "data/db.1");
    const commands = () => forgetCommands(c.state, allPoliciesIn(c.state), series).join();
    expect(snapshotFlags(series.last).join()).to.include("expires=true");
    expect(snapshotFlags(BackupSnapshot.fromPartial({})).join()).not.to.include("expires");
    expect(commands()).to.match(/expires=true,--keep-last=10,--keep-daily=7,--keep-weekly=4,--keep-monthly=12$/);
    c.update("db", using(["data"], { backups: [{ volume: "data", consistent: "pause", schedule: DAILY }] }));
    expect(commands()).to.equal("");
  });
});
