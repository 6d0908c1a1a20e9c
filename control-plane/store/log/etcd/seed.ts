// Writes the beginning of a log, with one manager: for a new cluster, or with a state that was restored.
import { fieldError, TswarmError } from "#base/errors.ts";
import type { Peer } from "#control-plane/store/log/raft/peers.ts";
import { KVDefinition } from "#proto/gen/etcd.ts";
import type { EtcdClient } from "./client.ts";
import { newSecret, publicKeyOf } from "./envelope.ts";
import { isAbsent, type Layout } from "./layout.ts";
import type { Manifest } from "./manifest.ts";
import type { View } from "./replica.ts";
import { removeObsolete, writeChunks } from "./snapshot.ts";
import { advanceTip, type Write } from "./tip.ts";

export type Seed = {
  readonly clusterId: string;
  readonly self: Peer;
  readonly secret: string;
  readonly recoverySecret: string;
  readonly now: number;
  /** The state, its index, and the raft ids of former managers. Absent for a new cluster. */
  readonly state?: {
    readonly index: number;
    readonly chunks: Iterable<Uint8Array>;
    readonly removed: readonly number[];
  };
  /** The data that this log replaces, in one step at the end. Otherwise the prefix must be unused. */
  readonly former?: View | undefined;
};

export const prefixInUse = ({ prefix, all }: Layout): TswarmError =>
  fieldError(
    "conflict",
    "datastore-prefix",
    `etcd already has the data of a cluster under ${prefix}`,
    "To continue that cluster, use `tsctl cluster join`, or `tsctl cluster restore --datastore` if its managers are lost. " +
      `Otherwise choose another --datastore-prefix, or delete that data for good with \`etcdctl del --prefix ${all.key}\``,
  );

export const deleteLog = async (client: EtcdClient): Promise<void> => {
  await client.call(KVDefinition, "deleteRange", client.layout.all);
};

export const seedLog = async (client: EtcdClient, seed: Seed): Promise<void> => {
  const { layout } = client;
  const { index, chunks, removed } = seed.state ?? { index: 0, chunks: [], removed: [] };
  let tip = seed.former?.tip;
  const write = async (change: Write): Promise<void> => {
    tip = await advanceTip(client, tip, isAbsent(layout.leader), change);
  };
  const last = { index, link: newSecret() };
  const draft: Manifest = {
    clusterId: seed.clusterId,
    members: [{ ...seed.self, publicKey: publicKeyOf(seed.secret), voter: true }],
    formerIds: removed,
    keys: [{ id: 1, key: newSecret() }],
    recoveryKey: publicKeyOf(seed.recoverySecret),
    snapshot: seed.former?.manifest.snapshot ?? { index: 0, link: "", chunks: 0, bytes: 0, at: 0, keyId: 1 },
    firstIndex: index + 1,
  };
  try {
    const snapshot = await writeChunks(layout, draft, { ...last, at: seed.now, chunks }, (operations) =>
      write({ operations }),
    );
    const manifest = { ...draft, snapshot };
    await write({ manifest, last, operations: removeObsolete(layout, manifest) });
  } catch (error) {
    if (seed.former) throw error;
    if (TswarmError.from(error).code === "not_leader") throw prefixInUse(layout);
    // If etcd is away, the next attempt says how to delete the rest.
    if (tip !== undefined) await deleteLog(client).catch(() => {});
    throw error;
  }
};
