// What `tsctl cluster status` says about a datastore.
import type { Peer } from "#control-plane/store/log/raft/peers.ts";
import type { Datastore, DatastoreStatus } from "#proto/gen/datastore.ts";
import type { Cluster } from "#proto/gen/types.ts";

export type DatastoreAccess = {
  status(): Promise<DatastoreStatus>;
  /** Checks, saves and uses other endpoints or certificates. Returns all settings, and the other managers. */
  update(change: Datastore): Promise<{ datastore: Datastore; others: Peer[] }>;
};

const EXPIRY_WARNING_MS = 14 * 24 * 3_600_000;

export const memberWarnings = ({ members }: DatastoreStatus): string[] =>
  [...Map.groupBy(members, ({ error }) => error)]
    .filter(([error]) => error !== "")
    .map(([error, affected]) => `etcd at ${affected.map(({ address }) => address).join(", ")}: ${error}.`);

export const datastoreAdvice = (
  { certificateExpiresAt: expiresAt, lacksCompaction }: DatastoreStatus,
  cluster: Cluster | undefined,
  managers: number,
  now: number,
): string[] => {
  const advice: string[] = [];
  if (expiresAt > 0 && expiresAt < now + EXPIRY_WARNING_MS)
    advice.push(
      `the certificate for etcd ${expiresAt < now ? "has expired" : "expires"} on ${new Date(expiresAt).toISOString()}. ` +
        "Replace it with `tsctl cluster update --datastore-cert FILE --datastore-key FILE`.",
    );
  if (lacksCompaction)
    advice.push(
      "etcd does not let the managers compact its history. It fills up unless it runs with --auto-compaction-retention.",
    );
  if (managers === 2 && cluster?.spec?.floating?.addresses.length)
    advice.push("floating addresses need a majority of the managers, also with etcd. Promote a third.");
  return advice;
};
