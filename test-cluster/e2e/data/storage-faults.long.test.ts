// The leader's use of the real restic, against a mock of S3 that refuses requests and loses data.
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { cpSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { hostname, tmpdir } from "node:os";
import { basename, join } from "node:path";
import { expect } from "chai";
import { openRepository, restic, restoreSnapshot, saveSnapshot } from "#base/linux/restic.ts";
import { findSnapshotDamage } from "#base/linux/restic-checks.ts";
import { realClock } from "#base/node/system.ts";
import { type MockS3, S3_KEYS, startMockS3 } from "#base/testing/mock-s3.ts";
import { checkJobs } from "#control-plane/volumes/backup/check-job.ts";
import { createCleanup } from "#control-plane/volumes/backup/cleanup-job.ts";
import { changeCheck, lastCheck } from "#control-plane/volumes/backup/damage.ts";
import { ensureRepository, readListing, SETTINGS, snapshotsFor } from "#control-plane/volumes/repository.ts";
import { changeSeries, updateSeries } from "#control-plane/volumes/series.ts";
import { savedCluster, using } from "#control-plane/volumes/testing/saved-cluster.ts";
import { BackupSnapshot } from "#proto/gen/types.ts";
import { snapshotFlags } from "#proto/model/backup.ts";
import { flipBit, largestPack, snapshotFile } from "#test-cluster/e2e/data/damage-repository.ts";

const SERIES = "data/db.1";
const { signal } = new AbortController();
const errorOf = (work: Promise<unknown>): Promise<string> =>
  work.then(
    () => "no error",
    ({ message }) => message,
  );

describe("faults of the storage", function () {
  this.timeout(240_000);
  let dir: string;
  let bucket: string;
  let s3: MockS3;
  let c: ReturnType<typeof savedCluster>;
  const ids: string[] = [];
  const repository = { url: "", variables: { ...S3_KEYS, RESTIC_PASSWORD: "correct horse" } };
  const about = () =>
    BackupSnapshot.fromPartial({ series: SERIES, volume: "data", node: "n", clusterId: c.state.cluster().id });
  const save = () => saveSnapshot(repository, [...snapshotFlags(about()), "_data"], { signal, cwd: dir });
  const restore = (id: string) => restoreSnapshot(repository, id, mkdtempSync(join(dir, "restored")), signal);
  const series = () => c.state.get("backup", SERIES);

  const run = async ([job]) => {
    const write = async (operation) => ({ value: c.run((tx) => operation(tx, c.ctx)) });
    await job
      .run({ replicated: { state: c.state, write }, clock: realClock, signal })
      .catch((error) => c.run((tx) => job.fail(tx, c.ctx.now, error)));
  };
  const cleanUp = () => run(createCleanup()(c.state, c.ctx.now));

  const newCluster = (settings = {}) => {
    c = savedCluster(1);
    c.create("db", using(["data"], { backups: [{ volume: "data", consistent: "none", keep: { last: 1 } }] }));
    c.settle();
    c.report(c.nodesOf("db")[0], { data: "db.1" });
    c.run((tx) => {
      const [cluster, secret] = [tx.cluster(), tx.fileByName("secret", "restic")];
      const lines = Object.entries(repository.variables).map((variable) => variable.join("="));
      tx.put("file", { ...secret, spec: { ...secret.spec, data: Buffer.from(lines.join("\n")) } });
      const backup = { ...cluster.spec.backup, repository: repository.url, ...settings };
      tx.put("cluster", { ...cluster, spec: { ...cluster.spec, backup } });
      updateSeries(tx, c.ctx.now, () => false);
      changeSeries(tx, SERIES, (known) => ({ ...known, last: about(), needsCleanup: true }));
    });
  };

  before("creates a missing bucket", async () => {
    dir = mkdtempSync(join(tmpdir(), "storage-faults-"));
    bucket = join(dir, "bucket");
    s3 = await startMockS3(dir);
    repository.url = `${s3.url}/bucket`;
    newCluster();
    expect(await ensureRepository(repository, SETTINGS)).to.equal(true);
    for (let i = 0; i < 50; i++) mkdirSync(join(dir, `_data/${i}/${i}`), { recursive: true });
    writeFileSync(join(dir, "_data/rows"), randomBytes(300_000));
    ids.push(await save(), await save());
    cpSync(bucket, join(dir, "sound"), { recursive: true });
  });
  beforeEach(() => {
    s3.refused = undefined;
    s3.requests.length = 0;
    rmSync(bucket, { recursive: true });
    cpSync(join(dir, "sound"), bucket, { recursive: true });
    newCluster();
  });
  after(async () => {
    await s3[Symbol.asyncDispose]();
    rmSync(dir, { recursive: true });
  });

  it("a restore makes no request for each folder", async () => {
    await restore(ids[1]);
    expect(s3.requests.length).to.be.within(1, 30);
  });

  it("a flipped bit in the list of a subfolder is found", async () => {
    flipBit(largestPack(bucket, 1));
    expect(await findSnapshotDamage(repository, ids[1], signal)).to.include("ciphertext verification failed");
  });

  it("a wrong key gets the storage's answer", async () => {
    const wrong = { ...repository, variables: { ...repository.variables, AWS_ACCESS_KEY_ID: "typo" } };
    for (const error of await Promise.all([ensureRepository, readListing].map((ask) => errorOf(ask(wrong, SETTINGS)))))
      expect(error).to.include("The access key is unknown").and.not.include("has not answered");
  });

  it("a refused listing is no empty one", async () => {
    s3.refused = { requests: /^LIST snapshots/, code: "AccessDenied" };
    expect(await errorOf(readListing(repository, SETTINGS))).to.include("Access Denied");
  });

  it("an unreadable newest snapshot leaves only ids to choose from", async () => {
    flipBit(snapshotFile(bucket, ids[1]));
    const listing = await readListing(repository, SETTINGS);
    for (const ref of ["latest", "", ids[1]]) expect(() => snapshotsFor(listing, ref)).to.throw(`snapshot ${ids[1]}`);
    expect(snapshotsFor(listing, ids[0]).map(({ id }) => id)).to.deep.equal([ids[0]]);
  });

  it("a full store fails a backup with its answer, and is still restored from", async () => {
    s3.refused = { requests: /^PUT/, code: "QuotaExceeded" };
    expect(await errorOf(save()))
      .to.include("quota of the bucket")
      .and.not.match(/runtime|\.go:/);
    await restore(ids[1]);
  });

  for (const [fault, damage, reason] of [
    ["a flipped bit", flipBit, "ciphertext verification failed"],
    ["a missing pack", rmSync, "does not exist"],
  ] as const)
    it(`the check finds ${fault} without a lock, and names the volume`, async () => {
      const pack = largestPack(bucket);
      damage(pack);
      // The turn of this pack's part.
      c.run((tx) => changeCheck(tx, { count: Number.parseInt(basename(pack).slice(0, 2), 16) }));
      await run(checkJobs(c.state));
      expect(lastCheck(c.state).damage).to.include(basename(pack));
      expect(series().verified[0].damage).to.include(reason);
      const { message, info } = await restore(ids[1]).catch((error) => error);
      expect(message).to.include(reason);
      expect(info.code).to.equal("repository_damaged");
      expect(s3.requests.join()).not.to.include("locks/");
    });

  it("a storage that is out of reach is not damaged", async () => {
    s3.refused = { requests: /./, code: "AccessDenied" };
    await run(checkJobs(c.state));
    expect(lastCheck(c.state)).to.include({ damage: "", at: 0 });
    expect(lastCheck(c.state).error).to.include("Access Denied");
    expect(await errorOf(findSnapshotDamage(repository, ids[1], signal))).to.include("Access Denied");
  });

  it("a file that tar can't describe is not damaged", async () => {
    writeFileSync(join(dir, "odd"), "x");
    execFileSync("python3", ["-c", "import os; os.setxattr('odd', 'user.a=b', b'c')"], { cwd: dir });
    const id = await saveSnapshot(repository, ["odd"], { signal, cwd: dir });
    expect(await findSnapshotDamage(repository, id, signal)).to.equal("");
  });

  it("a prune that misses data asks for a check", async () => {
    rmSync(largestPack(bucket));
    await cleanUp();
    expect(readdirSync(join(bucket, "snapshots"))).to.have.length(1);
    expect(checkJobs(c.state)[0].at).to.equal(0);
  });

  it("a refused removal is reported, and none is tried without retention", async () => {
    s3.refused = { requests: /^DELETE (?!locks)/, code: "AccessDenied" };
    await cleanUp();
    expect(series().cleanupError)
      .to.include("Access Denied")
      .and.not.match(/runtime|\.go:/);
    newCluster({ keepsAll: true });
    await cleanUp();
    expect(series()).to.include({ cleanupError: "", needsCleanup: false });
  });

  it("backups go on if not even locks may be deleted", async () => {
    s3.refused = { requests: /^DELETE/, code: "AccessDenied" };
    await cleanUp();
    expect(series().cleanupError).to.include("Access Denied");
    await openRepository(repository);
    // restic 0.14 would try for 90 s to remove the backup's own lock.
    const [lock] = readdirSync(join(bucket, "locks"));
    s3.refused = { requests: new RegExp(`^DELETE locks/${lock}`), code: "AccessDenied" };
    await save();
    const holder = JSON.parse(await restic(repository, ["cat", "--no-lock", "lock", lock], { signal }));
    expect(holder.hostname, "hosts of other clusters may have this name").not.to.equal(hostname());
    s3.refused = undefined;
    await openRepository(repository);
    expect(readdirSync(join(bucket, "locks"))).to.deep.equal([]);
  });
});
