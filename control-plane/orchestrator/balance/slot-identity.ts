import type { ReadTx } from "#control-plane/state/types.ts";
import type { Task } from "#proto/gen/types.ts";

const OF_SLOT = /\.Task\.(Slot|Name)/;

/** A template tells the program which replica it is, such as the number of its shard. Two tasks of a slot would then compete. */
export const hasSlotIdentity = (tx: ReadTx, { spec }: Task): boolean => {
  const { hostname, env, secrets, configs } = spec!.container!;
  const files = [...secrets, ...configs].map(({ id }) => tx.get("file", id)?.spec);
  const templates = files.flatMap((file) => (file?.templateDriver ? String(file.data) : []));
  return [hostname, ...Object.values(env), ...templates].some((text) => OF_SLOT.test(text));
};
