// Writes a file atomically: other programs see either the complete, checked file or none.
import { createReadStream } from "node:fs";
import { open } from "node:fs/promises";
import { dirname } from "node:path";
import { syncFolder } from "#base/node/files.ts";
import { fileError } from "#tsctl/output/errors.ts";
import { replaceFile } from "#tsctl/replace-file.ts";

/** Implements `Cli.save`. The data is written to `<path>.part`, which is removed on failure. */
export const saveChecked = async (
  path: string,
  pieces: AsyncIterable<Uint8Array>,
  check?: (written: AsyncIterable<Uint8Array>) => Promise<void>,
): Promise<boolean> => {
  const part = `${path}.part`;
  const notWritten = (error: unknown): never => {
    throw fileError("write", path, error);
  };
  const replaces = await replaceFile(path, part, async () => {
    const file = await open(part, "wx", 0o600).catch(notWritten);
    try {
      for await (const piece of pieces) await file.writeFile(piece).catch(notWritten);
      await file.sync().catch(notWritten);
    } finally {
      await file.close();
    }
    // A stream would open the file at once, and its error would have no listener if `check` does not read it.
    await check?.({ [Symbol.asyncIterator]: () => createReadStream(part)[Symbol.asyncIterator]() });
  });
  syncFolder(dirname(path));
  return replaces;
};
