import { TswarmError } from "#base/errors.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";

/** Reads and writes the state within one transaction. */
export type Operation = Parameters<ReplicatedState["write"]>[0];

/**
 * Commits the operations in order, as one command unless that would be too large. They must be safe to repeat: if one of them
 * fails, they are split in halves. Resolves with the operations that can't be committed even alone, and their errors.
 * Rejects if the log is not available or the result is unknown; some operations may have been committed then.
 */
export const writeAll = async (
  write: ReplicatedState["write"],
  operations: readonly Operation[],
): Promise<Map<Operation, TswarmError>> => {
  try {
    const all: Operation = (tx, ctx) => {
      for (const operation of operations) operation(tx, ctx);
    };
    await write(all, { isDivisible: true });
    return new Map();
  } catch (thrown) {
    const error = TswarmError.from(thrown);
    if (error.retryable || error.code === "unknown_outcome") throw error;
    const [only, ...others] = operations;
    if (only === undefined || others.length === 0) return new Map(only && [[only, error]]);
    const middle = operations.length >> 1;
    const first = await writeAll(write, operations.slice(0, middle));
    return new Map([...first, ...(await writeAll(write, operations.slice(middle)))]);
  }
};
