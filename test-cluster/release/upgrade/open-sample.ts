// Opens a manager's log in a sample of stored data, and compares a state with what the recorded commit has printed.
import { join } from "node:path";
import { expect } from "chai";
import { silentLogger as logger } from "#base/log.ts";
import { loadIdentity } from "#base/node/identity-files.ts";
import type { State, TableName } from "#control-plane/state/types.ts";
import { type MemberFiles, openMemberFiles, readRaftIdentity } from "#control-plane/store/log/raft/member-files.ts";
import { nodeDisk } from "#control-plane/store/log/raft/node-disk.ts";
import { openMemberKeys } from "#control-plane/store/member-keys.ts";
import { specName } from "#proto/model/object-names.ts";
import type { PrintedObjects } from "#test-cluster/release/upgrade/sample.ts";
import { plain } from "#tsctl/output/plain.ts";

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
