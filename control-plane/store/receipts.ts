// Lets a client repeat a change whose answer it has not received. The id of its request becomes the id of the command,
// which the state applies only once. The command also carries the result of the operation, so that the next leader can
// give the same answer. Results are kept in memory only, and are not part of snapshots.
import { deserialize, serialize } from "node:v8";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { State } from "#control-plane/state/types.ts";
import type { Command, Receipt } from "#proto/gen/store.ts";
import { coded } from "#proto/model/reasons.ts";
import { CLUSTER_VERSION } from "#proto/versions.ts";

/** Requests that began at most this long ago can be repeated. */
export const REPEAT_WINDOW_MS = 120_000;
const MAX_RESULT_BYTES = 512 << 10;
const MAX_KEPT_BYTES = 16 << 20;

export type Written<T> = { readonly value: T; readonly index: number };

export type Receipts = {
  /** Must be called for each command that was applied. */
  add(index: number, command: Command): void;
  /** The result of an applied request. Throws `unknown_outcome` if it was applied, but its result is not known. */
  find<T>(requestId: string): Written<T> | undefined;
};

/** @param value plain data */
export const receiptOf = (value: unknown): Receipt | undefined => {
  const result = serialize(value);
  return result.length > MAX_RESULT_BYTES ? undefined : { result, version: CLUSTER_VERSION };
};

export const createReceipts = (state: State, clock: Pick<Clock, "monotonic">): Receipts => {
  /** Oldest first. */
  const kept = new Map<string, Receipt & { readonly index: number; readonly at: number }>();
  let keptBytes = 0;

  return {
    add(index, { id, receipt }) {
      const at = clock.monotonic();
      if (receipt !== undefined && !kept.has(id)) {
        // A copy, because a view would keep the whole entry of the log in memory.
        kept.set(id, { result: Buffer.from(receipt.result), version: receipt.version, index, at });
        keptBytes += receipt.result.length;
      }
      for (const [oldId, old] of kept) {
        if (at - old.at <= REPEAT_WINDOW_MS && keptBytes <= MAX_KEPT_BYTES) break;
        kept.delete(oldId);
        keptBytes -= old.result.length;
      }
    },
    find(requestId) {
      const receipt = kept.get(requestId);
      // The result of another version may have other fields.
      if (receipt?.version === CLUSTER_VERSION) return { value: deserialize(receipt.result), index: receipt.index };
      if (receipt === undefined && !state.hasApplied(requestId)) return undefined;
      throw new TswarmError("unknown_outcome", coded("result_lost", {}));
    },
  };
};
