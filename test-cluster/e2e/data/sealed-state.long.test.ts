// What the workers' key opens, and which states a recovery accepts. With the real restic and a mock of S3, without a cluster.

import { createReadStream, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { addKey, checkPassword, restic, restoreSnapshot, saveSnapshot } from "#base/linux/restic.ts";
import { ensureWorkersKey } from "#base/linux/restic-workers-key.ts";
import { silentLogger } from "#base/log.ts";
import { realClock, systemRandom } from "#base/node/system.ts";
import { passwordOf, type Repository, secretText } from "#base/restic-repository.ts";
import { type MockS3, S3_KEYS, startMockS3 } from "#base/testing/mock-s3.ts";
import { newUnlockKey } from "#base/unlock-key.ts";
import { fetchState } from "#control-plane/manager/recovery/repository.ts";
import { repositoryOf } from "#control-plane/operations/cluster/backup-settings.ts";
import { stateOf } from "#control-plane/store/backup-file/contents.ts";
import { encodeState, encodeStateWithPassword } from "#control-plane/store/backup-file/encode-state.ts";
import { decodeBackup, encodeBackup, openWithPassword } from "#control-plane/store/backup-file/format.ts";
import { saveState } from "#control-plane/volumes/backup/save-state.ts";
import { createNodeAccess } from "#control-plane/volumes/node-access.ts";
import { requestBackups } from "#control-plane/volumes/series.ts";
import { savedCluster } from "#control-plane/volumes/testing/saved-cluster.ts";
import { restoreImages } from "#node-agent/storage/images/restore-images.ts";
import { BackupSnapshot } from "#proto/gen/types.ts";
import { STATE_FILE, snapshotFlags } from "#proto/model/backup.ts";
import { CLUSTER_VERSION } from "#proto/versions.ts";

const [PASSWORD, CA_KEY] = ["correct horse", "the key of the CA"];
const { signal } = new AbortController();
const errorOf = (work: Promise<unknown>): Promise<string> =>
  work.then(
    () => "no error",
    ({ message }) => message,
  );

describe("the state in a repository", function () {
  this.timeout(300_000);
  const c = savedCluster(2);
  const access = createNodeAccess(c.state, ensureWorkersKey);
  const context = {
    replicated: { state: c.state, write: async (operation) => ({ value: c.run((tx) => operation(tx, c.ctx)) }) },
    log: { health: () => ({ raftIds: [1] }), status: () => ({ members: [{ leader: true, nodeId: "n1" }] }) },
    ...{ access, clock: realClock, logger: silentLogger, signal },
  };
  let dir: string;
  let s3: MockS3;
  let workers: Repository;
  const own = (RESTIC_PASSWORD = PASSWORD): Repository => ({
    url: `${s3.url}/bucket`,
    variables: { ...S3_KEYS, RESTIC_PASSWORD },
  });
  const keys = (): string[] => readdirSync(join(dir, "bucket/keys"));
  const changeCluster = (fields: object): void => c.run((tx) => tx.put("cluster", { ...tx.cluster(), ...fields }));
  /** Returns the key of the CA. */
  const recover = async (more = {}, unlockKey = ""): Promise<string> => {
    const given = { url: own().url, secret: secretText(repositoryOf(c.state)), snapshot: "", ...more };
    return String(stateOf((await fetchState(given, join(dir, "download"), unlockKey)).backup).cluster().caKeyPem);
  };
  const stateFlags = (): string[] =>
    snapshotFlags(BackupSnapshot.fromPartial({ series: "cluster", node: "n2", clusterId: c.state.cluster().id }));
  const saveAsWorker = (input: Iterable<Buffer>): Promise<string> =>
    saveSnapshot(workers, [...stateFlags(), "--stdin", `--stdin-filename=${STATE_FILE}`], { signal, input });

  before(async () => {
    dir = mkdtempSync(join(tmpdir(), "sealed-state-"));
    s3 = await startMockS3(dir);
    c.configure({ repository: own().url });
    c.rotate("restic", secretText(own()));
    changeCluster({ caKeyPem: Buffer.from(CA_KEY), requiredVersion: CLUSTER_VERSION });
    c.run((tx) => requestBackups(tx, c.ctx.now, []));
    await restic(own(), ["init"], {});
  });
  afterEach(() => {
    s3.refused = undefined;
  });
  after(async () => {
    await s3[Symbol.asyncDispose]();
    rmSync(dir, { recursive: true });
  });

  it("gets no key for workers while the storage is read-only", async () => {
    s3.refused = { requests: /^PUT/, code: "AccessDenied" };
    expect(await errorOf(access.forWorkers())).to.match(/no key for workers.*Access Denied.*writable copy/);
    expect(keys()).to.have.length(1);
  });

  it("gets one although the storage forbids deletion, and needs no write once it exists", async () => {
    s3.refused = { requests: /^DELETE/, code: "AccessDenied" };
    workers = await access.forWorkers();
    s3.refused = { requests: /^(PUT|DELETE)/, code: "AccessDenied" };
    const repository = { url: own().url, secret: secretText(own()) };
    const { workersSecret } = await restoreImages(
      {},
      { repository, images: [], workersOf: c.state.cluster().id },
      signal,
    );
    expect([workersSecret, keys().length]).to.deep.equal([secretText(workers), 2]);
    s3.refused = undefined;
    await restic(own(), ["unlock", "--remove-all"], {});
  });

  it("is not opened by anything that a worker gets, or reads with it", async () => {
    const { id } = await saveState(context, false);
    await restoreSnapshot(workers, id, join(dir, "read"), signal);
    const path = join(dir, "read", STATE_FILE);
    const masterKey = await restic(workers, ["cat", "--no-lock", "masterkey"], {});
    const known = [JSON.stringify(workers), readFileSync(path, "latin1"), masterKey].join();
    expect(known).not.to.include(PASSWORD).and.not.include(CA_KEY);
    const backup = await decodeBackup(createReadStream(path));
    for (const value of [...Object.values(workers.variables), JSON.parse(masterKey).encrypt])
      expect(await openWithPassword(backup, value)).to.equal(undefined);
    expect(await errorOf(recover({ secret: secretText(workers) }))).to.include("sealed with another password");
    expect(await recover()).to.equal(CA_KEY);
  });

  it("needs no unlock key, unless workers may have seen the password", async () => {
    const unlockKey = newUnlockKey(systemRandom);
    changeCluster({ unlockKey });
    await saveState(context, false);
    expect(await recover()).to.equal(CA_KEY);
    changeCluster({ isBackupPasswordExposed: true });
    await saveState(context, false);
    expect(await errorOf(recover())).to.include("unlock key");
    expect(await recover({}, unlockKey)).to.equal(CA_KEY);
    changeCluster({ isBackupPasswordExposed: undefined });
  });

  it("is refused if the workers' key has written it", async () => {
    const now = Date.now();
    await saveAsWorker(encodeState(c.state, [1], now, ""));
    expect(await errorOf(recover())).to.match(/not sealed.*--allow-unsealed/);
    expect(await errorOf(recover({}, newUnlockKey(systemRandom)))).to.include("not sealed");
    expect(await recover({ allowsUnsealed: true })).to.equal(CA_KEY);

    await saveAsWorker(await encodeStateWithPassword(c.state, [1], now, passwordOf(workers)));
    expect(await errorOf(recover({ allowsUnsealed: true }))).to.include("sealed with another password");

    const header = { clusterId: c.state.cluster().id, createdAt: now, index: 1, version: "0.4.0", raftIds: [1] };
    await saveAsWorker(encodeBackup(header, c.state.snapshot(), { unlockKey: "", salt: Buffer.alloc(32) }));
    expect(await errorOf(recover())).to.include("sealed with another key");

    const cwd = mkdtempSync(join(dir, "link"));
    symlinkSync(join(dir, "read", STATE_FILE), join(cwd, STATE_FILE));
    await saveSnapshot(workers, [...stateFlags(), STATE_FILE], { signal, cwd });
    expect(await errorOf(recover())).to.include("has no file with a state");
  });

  it("is refused if it is older than its snapshot, unless the user names that", async () => {
    const id = await saveAsWorker(await encodeStateWithPassword(c.state, [1], Date.now() - 86_400_000, PASSWORD));
    expect(await errorOf(recover())).to.include(`confirm this one with --snapshot ${id}`);
    expect(await recover({ snapshot: id })).to.equal(CA_KEY);
  });

  it("needs the password of its time after a change", async () => {
    const { id: snapshot } = await saveState(context, false);
    await addKey(own(), "battery staple", { user: "user", host: "host" });
    c.rotate("restic", secretText(own("battery staple")));
    await saveState(context, false);
    expect(await recover()).to.equal(CA_KEY);
    expect(await errorOf(recover({ snapshot }))).to.include("add --former-secret-file");
    expect(await recover({ snapshot, formerSecret: secretText(own()) })).to.equal(CA_KEY);
  });

  it("gets the workers' key again after its removal, unless the password has lost its key too", async () => {
    const remove = (isRemoved: (key: string) => boolean): void => {
      for (const name of keys()) {
        const path = join(dir, "bucket/keys", name);
        if (isRemoved(readFileSync(path, "utf8"))) rmSync(path);
      }
    };
    remove((key) => key.includes("tswarm-workers"));
    expect(await errorOf(checkPassword(workers))).to.include("wrong password");
    await ensureWorkersKey(own(), c.state.cluster().id);
    await checkPassword(workers);
    remove((key) => !key.includes('"user"'));
    expect(await errorOf(ensureWorkersKey(own(), c.state.cluster().id))).to.match(/wrong password.*secret rotate/);
  });
});
