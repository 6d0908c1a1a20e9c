// Runs the steps over all objects, in batches. It keeps no progress: after an interruption, it begins again with the first
// step, and finds nothing to write until it reaches the place where it has stopped.
import { TswarmError } from "#base/errors.ts";
import { messageBytes } from "#base/message-bytes.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { Migration } from "./migration.ts";

/** A batch ends when it has read or written this many objects, or when those that it has rewritten have this size. */
export type BatchLimits = { readonly reads: number; readonly writes: number; readonly bytes: number };

const LIMITS: BatchLimits = { reads: 5_000, writes: 250, bytes: 256 << 10 };

/** Runs an operation on a transaction, and commits its writes as one command. */
export type Commit = <T>(operation: (tx: Tx, ctx: WriteContext) => T) => Promise<T>;

/** An object that a step could not rewrite. It stays as it was. */
export type Failure = { readonly step: string; readonly id: string; readonly error: TswarmError };

/** These errors come from the objects of a batch. Others, such as a lost quorum, end the run. */
const isCausedByObjects = ({ code }: TswarmError): boolean =>
  code === "internal" || code === "invalid" || code === "conflict";

/** Rewrites objects from the start of `ids` until the batch is full. Returns how many it has dealt with. */
const fillBatch = (tx: Tx, ctx: WriteContext, step: Migration, ids: readonly string[], limits: BatchLimits): number => {
  let bytes = 0;
  for (const [index, id] of ids.entries()) {
    const object = tx.get(step.table, id);
    if (object === undefined) continue;
    const { revision } = tx;
    step.rewrite(tx, object, ctx);
    if (tx.revision !== revision) bytes += messageBytes(object);
    if (tx.writes >= limits.writes || bytes >= limits.bytes) return index + 1;
  }
  return ids.length;
};

const runStep = async (state: ReadTx, commit: Commit, step: Migration, limits: BatchLimits): Promise<Failure[]> => {
  const ids = Array.from(state.all(step.table), ({ id }) => id);
  const failures: Failure[] = [];
  /** After a batch has failed, the objects before this position get a batch each, so that the others are not lost with it. */
  let singleUntil = 0;
  for (let next = 0; next < ids.length;) {
    const batch = ids.slice(next, next + (next < singleUntil ? 1 : limits.reads));
    try {
      next += await commit((tx, ctx) => fillBatch(tx, ctx, step, batch, limits));
    } catch (thrown) {
      const error = TswarmError.from(thrown);
      if (!isCausedByObjects(error)) throw error;
      if (batch.length > 1) singleUntil = next + batch.length;
      else failures.push({ step: step.name, id: ids[next++]!, error });
    }
  }
  return failures;
};

/** Resolves when all steps have seen all objects. Rejects if `commit` can't reach the log, and can be repeated then. */
export const migrate = async (
  state: ReadTx,
  commit: Commit,
  steps: readonly Migration[],
  limits = LIMITS,
): Promise<Failure[]> => {
  const failures: Failure[] = [];
  for (const step of steps) failures.push(...(await runStep(state, commit, step, limits)));
  return failures;
};
