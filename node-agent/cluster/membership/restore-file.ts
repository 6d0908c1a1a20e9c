import { open } from "node:fs/promises";
import { TswarmError } from "#base/errors.ts";
import type { RestorePiece } from "#proto/gen/node.ts";

/** Writes a backup to `path` while it is received. Only the file's owner can read it, because it contains keys. */
export const writeBackup = async (path: string, pieces: AsyncIterator<RestorePiece>): Promise<void> => {
  await using file = await open(path, "w", 0o600);
  for (let next = await pieces.next(); !next.done; next = await pieces.next()) {
    const { piece } = next.value;
    if (piece?.$case !== "data")
      throw new TswarmError("invalid", "the restore stream must contain only data after the start message");
    await file.writeFile(piece.value);
  }
  await file.sync();
};
