import { assert } from "#base/assert.ts";
import type { State, Tx, WriteContext } from "#control-plane/state/types.ts";

/** Applies the writes of an operation at once. Time and new ids depend only on the index of the state. */
export const commitTo = <T>(state: State, operation: (tx: Tx, ctx: WriteContext) => T): T => {
  const index = state.index + 1;
  let ids = 0;
  const ctx = { now: 1_000 * index, newId: () => `id${index}n${ids++}` };
  const tx = state.begin();
  const value = operation(tx, ctx);
  const changes = tx.changes();
  if (changes.length === 0) return value;
  const result = state.apply(index, { id: `command${index}`, time: ctx.now, changes });
  assert(result.ok, `the command was refused: ${JSON.stringify(result)}`);
  return value;
};
