import { programOutput } from "./program.ts";

/** The sizes are unknown if it takes longer to add them up. Callers wait 30 s for the answer. */
const SIZE_LIMIT_MS = 20_000;

type Sizes = ReadonlyMap<string, number>;

const measure = async (folders: readonly string[]): Promise<Sizes> => {
  if (folders.length === 0) return new Map();
  const command = ["/usr/bin/du", "--summarize", "--one-file-system", "--block-size=1", "--", ...folders];
  const output = await programOutput("failed to get sizes", command, SIZE_LIMIT_MS).catch(() => undefined);
  // The output also has errors about files that were deleted meanwhile.
  const lines = output?.text.split("\n") ?? [];
  return new Map(lines.map((line) => [line.replace(/^\d+\t/, ""), Number.parseInt(line, 10)]));
};

const running = new Map<string, Promise<Sizes>>();

/**
 * The disk space of folders in bytes, without mounted filesystems. Empty if it takes too long. Equal calls at the same time share
 * one measurement, because each keeps the disk busy.
 */
export const sizesOf = (folders: readonly string[]): Promise<Sizes> => {
  const key = folders.join("\0");
  const known = running.get(key);
  if (known !== undefined) return known;
  const sizes = measure(folders).finally(() => running.delete(key));
  running.set(key, sizes);
  return sizes;
};
