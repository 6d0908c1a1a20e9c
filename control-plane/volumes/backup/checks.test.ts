import { expect } from "chai";
import { changeSeries, updateSeries } from "#control-plane/volumes/series.ts";
import { savedCluster, using } from "#control-plane/volumes/testing/saved-cluster.ts";
import { BackupSnapshot, NodeRole, PortConfig } from "#proto/gen/types.ts";
import { excludingPolicy } from "#specs/backup-policy.ts";
import { checkJobs } from "./check-job.ts";
import { createCleanup } from "./cleanup-job.ts";
import { changeCheck, noteChecked, noteVerified } from "./damage.ts";
import { deployedDigest } from "./deployed.ts";
import { backupMetrics } from "./metrics.ts";
import { backupStatus } from "./status.ts";

const MONDAY = Date.parse("2027-01-04T00:00Z");
const SUNDAY = Date.parse("2027-01-10T04:00Z");
const HOUR = 3_600_000;

describe("checks of backups", () => {
  let c: ReturnType<typeof savedCluster>;
  const ofState = (more = {}) =>
    BackupSnapshot.fromPartial({ id: "1", series: "cluster", at: 10, clusterId: c.state.cluster().id, ...more });
  const ofData = (more = {}) => ofState({ id: "2", series: "data/db.1", volume: "data", ...more });
  const problems = (snapshots = [ofState(), ofData()], incomplete = "", now = MONDAY) =>
    backupStatus(c.state, now, { snapshots, incomplete })
      .filter(({ kind, isProblem }) => isProblem && kind !== "image")
      .map(({ name, state }) => `${name} ${state}`);
  const set = (settings) =>
    c.run((tx) => {
      const { spec } = tx.cluster();
      tx.put("cluster", { ...tx.cluster(), spec: { ...spec, backup: { ...spec.backup, ...settings } } });
      updateSeries(tx, MONDAY, () => false);
    });

  beforeEach(() => {
    c = savedCluster(1);
    c.report("n1", { data: "db.1", cache: "db.1", leftover: "" });
    c.create(
      "db",
      using(["data", "cache"], {
        backups: [{ volume: "data", schedule: "0 3 * * *", consistent: "none" }, excludingPolicy("cache")],
      }),
    );
    c.settle();
    set({});
    c.run((tx) => noteChecked(tx, MONDAY, "", false));
  });

  it("judge by what the repository has", () => {
    expect(problems()).to.deep.equal([]);
    expect(problems([ofData({ clusterId: "other" })])).to.deep.equal(["cluster unsaved", "data unsaved"]);
    expect(problems([ofState()], "denied")).to.deep.equal(["/backups unreadable", "cache unknown", "data unknown"]);
    expect(problems([ofState(), ofData({ createdAt: 11 })])).to.deep.equal(["data outdated"]);
    expect(problems(undefined, "", SUNDAY)).to.deep.equal(["data outdated"]);
  });

  it("name a secret that would give the password to workers", () => {
    const secret = c.state.fileByName("secret", "restic");
    const data = Buffer.from("RESTIC_PASSWORD=x\nRESTIC_REST_PASSWORD=x");
    c.run((tx) => tx.put("file", { ...secret, spec: { ...secret.spec, data } }));
    expect(problems()).to.deep.equal(["/backups unusable"]);
    expect(problems(undefined, "denied")).to.include("/backups unusable");
    c.changeNode("n1", (node) => ({ ...node, spec: { ...node.spec, role: NodeRole.MANAGER } }));
    expect(problems()).to.deep.equal([]);
  });

  it("don't promise a recovery of an earlier release, of a rewritten snapshot, or after a failed check", () => {
    const saved = [ofState({ deployed: deployedDigest(c.state) }), ofData()];
    expect(problems(saved)).to.deep.equal([]);
    c.create("web");
    expect(problems(saved)).to.deep.equal(["cluster outdated"]);
    expect(problems([ofState(), ofData({ isRewritten: true })])).to.deep.equal(["data outdated"]);
    c.run((tx) => changeCheck(tx, { error: "denied" }));
    expect(problems()).to.deep.equal(["/backups unreadable"]);
  });

  it("take the state for outdated after a change of ports, but not after scaling or the run of a job", () => {
    const saved = [ofState({ deployed: deployedDigest(c.state) }), ofData()];
    const service = c.service("db");
    c.run((tx) => tx.put("service", { ...service, specVersion: 9, spec: { ...service.spec, replicas: 2 } }));
    expect(problems(saved)).to.deep.equal([]);
    const ports = [PortConfig.fromPartial({ targetPort: 80 })];
    c.run((tx) => tx.put("service", { ...service, meta: c.service("db").meta, spec: { ...service.spec, ports } }));
    expect(problems(saved)).to.deep.equal(["cluster outdated"]);
  });

  it("count an image as saved only if the latest state names it", () => {
    const digest = `sha256:${"a".repeat(64)}`;
    c.create("cache", {});
    const pulled = { image: "registry.example/redis", imageDigest: `sha256:${"b".repeat(64)}` };
    for (const [name, container] of Object.entries({ db: { imageDigest: digest }, cache: pulled })) {
      const service = structuredClone(c.service(name));
      Object.assign(service.spec.task.container, container);
      c.run((tx) => tx.put("service", service));
    }
    const image = ofState({ series: "image:aaaaaaaaaaaa:amd64", image: digest });
    const naming = ofState({ imageIds: "a".repeat(12) });
    const states = (...snapshots) =>
      backupStatus(c.state, MONDAY, { snapshots, incomplete: "" }).flatMap(({ kind, state }) =>
        kind === "image" ? state : [],
      );
    expect(states(naming, image)).to.deep.equal(["saved", "unsaved"]);
    expect([states(naming)[0], states(ofState(), image)[0]]).to.deep.equal(["unsaved", "unsaved"]);
    c.run((tx) => noteVerified(tx, MONDAY, image, "bad block"));
    set({ withoutImages: true });
    expect([states(naming, image)[0], states(ofState())[0]]).to.deep.equal(["damaged", "excluded"]);
  });

  it("remember damage until all data was read without an error", () => {
    c.run((tx) => noteVerified(tx, MONDAY, ofData(), "bad block"));
    c.run((tx) => noteChecked(tx, MONDAY, "", false));
    expect(problems()).to.deep.equal(["/backups damaged", "data damaged"]);
    expect(backupMetrics(c.state, MONDAY)).to.deep.include({
      tswarm_cluster_backup_damaged: { "data/db.1": 1, cluster: 0 },
      tswarm_cluster_backup_repository_damaged: 1,
    });
    c.run((tx) => noteChecked(tx, MONDAY, "", true));
    expect(problems()).to.deep.equal([]);
  });

  it("forget the damage of a former repository", () => {
    c.run((tx) => noteVerified(tx, MONDAY, ofData(), "bad block"));
    set({ repository: "/new" });
    expect(problems()).to.deep.equal([]);
  });

  it("run weekly, sooner after a failure, or never", () => {
    const [job] = checkJobs(c.state);
    expect(job).to.deep.include({ at: SUNDAY, locks: [] });
    set({ checkSchedule: "" });
    expect(checkJobs(c.state)).to.deep.equal([]);
    set({ checkSchedule: undefined });
    c.run((tx) => job.fail(tx, SUNDAY, new Error("no answer")));
    expect(checkJobs(c.state)[0].at).to.equal(SUNDAY + HOUR);
  });

  it("keep the cleanup from holding up backups, and from a damaged repository", () => {
    c.run((tx) => changeSeries(tx, "cluster", (series) => ({ ...series, needsCleanup: true })));
    const cleanup = createCleanup();
    expect([MONDAY, SUNDAY - 1, SUNDAY].map((now) => cleanup(c.state, now)[0].patienceMs > 0)).to.eql([
      false,
      true,
      false,
    ]);
    c.run((tx) => noteChecked(tx, SUNDAY, "bad pack", false));
    expect(cleanup(c.state, SUNDAY)).to.deep.equal([]);
  });
});
