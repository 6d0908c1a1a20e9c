// Reads and bounds the history of a stack.

import { fieldError } from "#base/errors.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import type { ClusterSpec, Release } from "#proto/gen/types.ts";
import { stackOf } from "#proto/model/object-names.ts";
import { RELEASE_LIMITS } from "#proto/model/release.ts";
import { resultOf } from "./result.ts";

const exists = (tx: ReadTx, stack: string): boolean =>
  tx.servicesOfStack(stack).some(({ pendingDelete }) => !pendingDelete) ||
  Iterator.from(tx.all("network")).some((network) => stackOf(network) === stack && !network.pendingDelete);

/** Newest first, with a result that may not be stored yet. Throws TswarmError `not_found`. */
export const historyOf = (tx: ReadTx, stack: string, now: number): Release[] => {
  if (stack === "" || !exists(tx, stack))
    throw fieldError("not_found", "stack", `there is no stack ${JSON.stringify(stack)}`, "See `tsctl stack ls`");
  const [latest, ...earlier] = tx.releasesOf(stack);
  return latest === undefined ? [] : [{ ...latest, status: resultOf(tx, latest, now).status }, ...earlier];
};

export const isGood = ({ status, isAbandoned }: Release): boolean => status === "succeeded" && !isAbandoned;

const revisionIdsOf = ({ services }: Release): string[] => services.map(({ revisionId }) => revisionId);

const keepOnly = (tx: Tx, stack: string, kept: readonly Release[]): void => {
  const used = new Set(kept.flatMap(revisionIdsOf));
  for (const release of tx.releasesOf(stack).filter((one) => !kept.includes(one))) {
    tx.delete("release", release.id);
    for (const id of revisionIdsOf(release)) if (!used.has(id)) tx.delete("revision", id);
  }
};

export const deleteHistory = (tx: Tx, stack: string): void => keepOnly(tx, stack, []);

/**
 * Deletes the oldest releases beyond the limits, and all of a stack that is gone. The latest release always stays, and so does the
 * last good one.
 */
export const trimHistory = (tx: Tx, stack: string): void => {
  const releases = exists(tx, stack) ? tx.releasesOf(stack) : [];
  const most = tx.cluster()?.spec?.releaseHistory ?? RELEASE_LIMITS.defaultCount;
  const lastGood = releases.find(isGood);
  const counted = new Set<string>();
  let bytes = 0;
  const kept = releases.filter((release, age) => {
    for (const id of [...revisionIdsOf(release), ...Object.keys(release.configs)]) {
      if (!counted.has(id)) bytes += tx.get("revision", id)?.bytes ?? tx.get("file", id)?.spec?.data.length ?? 0;
      counted.add(id);
    }
    return age === 0 || release === lastGood || (age < most && bytes <= RELEASE_LIMITS.bytes);
  });
  keepOnly(tx, stack, kept);
};

/** Throws TswarmError `invalid`. */
export const checkHistoryLimit = ({ releaseHistory = RELEASE_LIMITS.defaultCount }: ClusterSpec): void => {
  if (releaseHistory >= 1 && releaseHistory <= RELEASE_LIMITS.count) return;
  throw fieldError(
    "invalid",
    "releaseHistory",
    `it is ${releaseHistory}`,
    `Use a number from 1 to ${RELEASE_LIMITS.count}`,
  );
};
