// Opens a sample of stored data, and compares a state with what the recorded commit has printed.
import { createReadStream, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { silentLogger as logger } from "#base/log.ts";
import { loadIdentity } from "#base/node/identity-files.ts";
import { type Commit, migrate } from "#control-plane/state/migrations/migrate.ts";
import { STEPS } from "#control-plane/state/migrations/steps.ts";
import type { State, TableName } from "#control-plane/state/types.ts";
import { stateOf } from "#control-plane/store/backup-file/contents.ts";
import { decodeBackup, openBackup } from "#control-plane/store/backup-file/format.ts";
import { type MemberFiles, openMemberFiles, readRaftIdentity } from "#control-plane/store/log/raft/member-files.ts";
import { nodeDisk } from "#control-plane/store/log/raft/node-disk.ts";
import { openMemberKeys } from "#control-plane/store/member-keys.ts";
import { Command } from "#proto/gen/store.ts";
import { specName } from "#proto/model/object-names.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import { type Printed, type PrintedObjects, samplePath } from "#test-cluster/release/upgrade/sample.ts";
import { plain } from "#tsctl/output/plain.ts";

export type Sample = { path(...parts: string[]): string; printed(): Printed };

/** Unpacks a sample for the tests of the present suite. */
export const useSample = (name: string): Sample => {
  let dir: string;
  before(() => {
    dir = mkdtempSync(join(tmpdir(), "tswarm-sample-"));
    run("tar", ["--extract", "--file", samplePath(name), "--directory", dir]);
  });
  after(() => rmSync(dir, { recursive: true, force: true }));
  const path = (...parts: string[]): string => join(dir, ...parts);
  return { path, printed: () => JSON.parse(readFileSync(path("printed.json"), "utf8")) };
};

export const readBackup = async (path: string, unlockKey: string): Promise<State> => {
  const backup = await decodeBackup(createReadStream(path));
  return stateOf(unlockKey === "" ? backup : openBackup(backup, unlockKey));
};

/** Runs the migrations as a new leader does. Returns how many objects they have written. */
export const migrateState = async (state: State): Promise<number> => {
  const now = Math.max(...Array.from(state.all("node"), ({ meta }) => meta!.updatedAt));
  let created = 0;
  let written = 0;
  const commit: Commit = async (operation) => {
    const tx = state.begin();
    const index = state.index + 1;
    const result = operation(tx, { now, newId: () => `migrated${index}n${created++}` });
    written += tx.writes;
    const command = { ...Command.create(), id: `migration${index}`, time: now, changes: tx.changes() };
    expect(state.apply(index, command)).to.deep.equal({ ok: true });
    return result;
  };
  expect(await migrate(state, commit, STEPS)).to.deep.equal([]);
  return written;
};

/** Keys in the output of `inspect` that are computed, and not stored with the object. */
const COMPUTED: Readonly<Record<string, readonly string[]>> = {
  node: ["reachability", "leader", "manager"],
  network: ["nodes", "usage", "services", "tasks", "warnings"],
  secret: ["services"],
  config: ["services"],
};

/** `stored` with only the keys that `printed` has, at every depth. Later builds have more fields, but lose none. */
export const knownPart = (stored: unknown, printed: unknown): unknown => {
  if (typeof stored !== "object" || typeof printed !== "object" || stored === null || printed === null) return stored;
  const part = (key: string | number): unknown => knownPart(Reflect.get(stored, key), Reflect.get(printed, key));
  if (Array.isArray(stored)) return stored.map((_, i) => part(i));
  return Object.fromEntries(Object.keys(printed).map((key) => [key, part(key)]));
};

export const without = (object: object, keys: readonly string[]): Record<string, unknown> =>
  Object.fromEntries(Object.entries(object).filter(([key]) => !keys.includes(key)));

const tableOf = (kind: string): TableName => (["secret", "config"].includes(kind) ? "file" : (kind as TableName));

export const expectObjects = (state: State, objects: PrintedObjects): void => {
  for (const [kind, list] of Object.entries(objects)) {
    expect(list, kind).to.not.be.empty;
    for (const object of list) {
      const printed = without(object, COMPUTED[kind] ?? []);
      const stored = plain(state.get(tableOf(kind), object.id));
      expect(knownPart(stored, printed), `${kind} ${object.id}`).to.deep.equal(printed);
    }
  }
  if (objects.secret === undefined) return;
  const password = [...state.all("file")].find(({ spec }) => spec && specName(spec) === "password");
  expect(String(password?.spec?.data)).to.equal("kept\n");
};

/** Users must find their objects with the same specs after the migrations, which must then have nothing left to do. */
export const expectMigrates = async (state: State): Promise<void> => {
  const tables = ["node", "network", "service", "task", "file", "user", "release", "revision", "receiver"] as const;
  const objects = (): object[] =>
    tables.flatMap((table) =>
      Array.from(state.all(table), (object) => ({ id: object.id, spec: Reflect.get(object, "spec") })),
    );
  const stored = objects();
  await migrateState(state);
  expect(objects()).to.include.deep.members(stored);
  expect(await migrateState(state), "writes of the repetition").to.equal(0);
};

/** Leaves out what changes when a node hands a floating address over. It does so when it stops, after the output was printed. */
export const withoutHolders = (objects: PrintedObjects): PrintedObjects => ({
  ...objects,
  node: objects.node!.map((node) => {
    const description = without(node.description as object, ["floating", "addresses"]);
    return { ...node, description, meta: without(node.meta as object, ["version", "updatedAt"]) };
  }),
});

export const openLog = async (dataDir: string, unlockKey: string): Promise<MemberFiles> => {
  const identity = loadIdentity(join(dataDir, "identity"), unlockKey)!;
  const dir = join(dataDir, "manager/raft");
  const files = await openMemberFiles({
    dir,
    disk: nodeDisk,
    logger,
    segmentBytes: 1 << 20,
    keys: openMemberKeys(dir, identity, unlockKey),
    clusterId: identity.clusterId,
    initialMembers: null,
    raftId: readRaftIdentity(dir)!.raftId,
  });
  await files.wal.close();
  files.unlock();
  return files;
};
