// Writes the start of a standalone container, or its refusal.
import { TswarmError } from "#base/errors.ts";
import { recordRefusedStart } from "#control-plane/operations/container/container-runs.ts";
import type { Tx, WriteContext } from "#control-plane/state/types.ts";
import type { Task } from "#proto/gen/types.ts";

type Write = <T>(operation: (tx: Tx, ctx: WriteContext) => T) => Promise<{ readonly value: T }>;

/** A refusal discards the transaction of `start`, so a second one records it. Rejects with the refusal. */
export const writeStart = async (
  write: Write,
  ref: string,
  start: (tx: Tx, ctx: WriteContext) => Task,
): Promise<Task> => {
  try {
    return (await write(start)).value;
  } catch (error) {
    // After other errors the request was wrong, can be repeated, or may have succeeded.
    if (error instanceof TswarmError && ["conflict", "exhausted", "forbidden"].includes(error.code))
      await write((tx) => recordRefusedStart(tx, ref, error)).catch(() => Promise.reject(error));
    throw error;
  }
};
