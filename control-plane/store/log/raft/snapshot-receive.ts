// Writes a snapshot from the network to a temporary file, encrypted with this member's own key, and verifies all of it.
import path from "node:path";
import { PieceReader } from "#base/piece-reader.ts";
import type { Disk } from "#control-plane/store/log/raft/disk.ts";
import type { DataKeys } from "#control-plane/store/log/raft/keys.ts";
import { checkSnapshot, writeSealed } from "#control-plane/store/log/raft/snapshot-file.ts";
import {
  damaged,
  decodeStream,
  type SnapshotHeader,
  STREAM_MAGIC,
} from "#control-plane/store/log/raft/snapshot-stream.ts";

let receipts = 0;

/**
 * Returns the temporary file, which the caller adopts or removes. Throws when the data is incomplete or damaged; the
 * file is removed then.
 */
export const receiveSnapshotFile = async (
  disk: Disk,
  dir: string,
  from: number,
  pieces: AsyncIterable<Uint8Array>,
  keys: DataKeys,
): Promise<{ tmp: string; header: SnapshotHeader }> => {
  const name = `from-${from}-${++receipts}.tmp`;
  const tmp = path.join(dir, name);
  const reader = new PieceReader(pieces);
  try {
    if (!(await reader.read(STREAM_MAGIC.length))?.equals(STREAM_MAGIC))
      throw damaged(`of member ${from}`, "it does not begin with a snapshot header");
    const { header, chunks } = await decodeStream(`of member ${from}`, reader);
    await writeSealed(disk, tmp, header, chunks, keys);
    return { tmp, header: await checkSnapshot(disk, tmp, keys) };
  } catch (error) {
    if (disk.list(dir).includes(name)) disk.remove(tmp);
    throw error;
  } finally {
    await reader.close();
  }
};
