// Reads tar archives that may be compressed.
import { plainTarEntries, type TarEntry } from "#base/node/tar/read-entries.ts";
import { archiveError } from "#node-agent/storage/images/archive-error.ts";
import { decompress } from "./decompress.ts";

/** Like `plainTarEntries`, but the stream may be compressed. */
export const tarEntries = (source: AsyncIterable<Uint8Array>, needsEnd = false): AsyncGenerator<TarEntry> =>
  plainTarEntries(decompress(source), needsEnd);

/** Reads a tar stream to its end. Throws `invalid` if it is damaged or truncated. */
export const checkArchive = async (source: AsyncIterable<Uint8Array>): Promise<void> => {
  try {
    for await (const _ of tarEntries(source, true));
  } catch (error) {
    throw archiveError(error);
  }
};
