// Creates a log in etcd with this node as its only manager, and reads the state that lost managers have left there.
import { fieldError, TswarmError } from "#base/errors.ts";
import { realClock, systemRandom } from "#base/node/system.ts";
import { createState } from "#control-plane/state/state.ts";
import type { State } from "#control-plane/state/types.ts";
import { checkDatastore } from "#control-plane/store/log/etcd/check.ts";
import { withClient } from "#control-plane/store/log/etcd/client.ts";
import { newSecret } from "#control-plane/store/log/etcd/envelope.ts";
import { raftIdsOf } from "#control-plane/store/log/etcd/manifest.ts";
import { type MemberFile, writeMemberFile } from "#control-plane/store/log/etcd/member-file.ts";
import { Replica, readManifest, type View } from "#control-plane/store/log/etcd/replica.ts";
import { deleteLog, prefixInUse, type Seed, seedLog } from "#control-plane/store/log/etcd/seed.ts";
import type { DataKeys } from "#control-plane/store/log/raft/keys.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { Datastore } from "#proto/gen/datastore.ts";

export const requireUnused = async (datastore: Datastore): Promise<void> => {
  await checkDatastore(datastore, realClock.now());
  await withClient(datastore, realClock, async (client) => {
    if ((await client.range({ ...client.layout.all, limit: 1 })).kvs.length > 0) throw prefixInUse(client.layout);
  });
};

/** @param dir the member's folder, to which `keys` belong */
export const createInDatastore = async (
  datastore: Datastore,
  dir: string,
  keys: DataKeys,
  seed: Omit<Seed, "secret" | "now">,
): Promise<void> => {
  if (!seed.former) await requireUnused(datastore);
  const secret = newSecret();
  writeMemberFile(dir, keys, { datastore, raftId: seed.self.raftId, secret });
  await withClient(datastore, realClock, (client) => seedLog(client, { ...seed, secret, now: realClock.now() }));
};

/** Undoes `createInDatastore` for a manager that could not start. */
export const discardDatastore = (datastore: Datastore): Promise<void> => withClient(datastore, realClock, deleteLog);

/** Keeps former managers and restores from using the data that a cluster has left. Rejects if that is not there any more. */
export const markAsMoved = ({ datastore, secret }: MemberFile): Promise<void> =>
  withClient(datastore, realClock, async (client) => {
    await readManifest(client, { secret });
    await client.txn({ compare: [], success: [{ put: { key: client.layout.moved, value: Buffer.alloc(0) } }] });
  });

/** A state to restore. `former` is set if it comes from a datastore. */
export type Source = {
  readonly state: State;
  readonly index: number;
  readonly raftIds: number[];
  readonly former?: View;
};

/** Rejects with `conflict` while a manager uses the data. */
export const readDatastore = async (datastore: Datastore, secret: string): Promise<Source> => {
  await checkDatastore(datastore, realClock.now());
  const { state, machine } = createReplicatedState(createState(), realClock, systemRandom);
  const missing = fieldError(
    "not_found",
    "datastore-prefix",
    `etcd has no cluster under ${datastore.prefix}`,
    "Give the cluster's prefix with --datastore-prefix",
  );
  const former = await withClient(datastore, realClock, (client) =>
    new Replica(client, { secret }, machine).sync(),
  ).catch((error) => {
    const { code } = TswarmError.from(error);
    if (code === "not_found") throw missing;
    if (code !== "forbidden") throw error;
    const remedy =
      "Use the cluster's latest unlock key if autolock is on, and otherwise its latest join token for managers";
    throw fieldError("unauthenticated", "key", "it does not open the data in etcd", remedy);
  });
  if (state.cluster() === undefined) throw missing;
  const alive = former.manifest.members.find(({ raftId }) => former.leases.has(raftId));
  if (alive !== undefined)
    throw fieldError(
      "conflict",
      "cluster",
      `its manager at ${alive.addr} is still running`,
      `Run \`tsctl cluster join --token TOKEN ${alive.addr}\` instead`,
    );
  return { state, index: former.tip.index, raftIds: raftIdsOf(former.manifest), former };
};
