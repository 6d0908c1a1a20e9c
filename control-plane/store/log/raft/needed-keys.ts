// Removes replaced data keys when no file needs them any more.
import path from "node:path";
import type { Logger } from "#base/log.ts";
import type { Disk } from "#control-plane/store/log/raft/disk.ts";
import type { MemberFiles } from "#control-plane/store/log/raft/member-files.ts";
import { snapshotKeyId } from "#control-plane/store/log/raft/snapshot-file.ts";

/** Never throws: an unneeded key does no harm, and a damaged file is reported when it is used. */
export const dropUnneededKeys = async (
  disk: Disk,
  { wal, snapDir, keys }: Pick<MemberFiles, "wal" | "snapDir" | "keys">,
  logger: Logger,
): Promise<void> => {
  try {
    const current = keys.current().id;
    const needed = new Set<number>();
    // Includes temporary files: they may become snapshots.
    for (const name of disk.list(snapDir)) {
      const id = await snapshotKeyId(disk, path.join(snapDir, name));
      if (id !== undefined) needed.add(id);
    }
    // If the key was replaced meanwhile, there may be a new file that is not in the list.
    if (keys.current().id !== current) return;
    for (const id of wal.keyIds()) needed.add(id);
    keys.retain(needed);
  } catch (error) {
    logger.warn("failed to remove unneeded data keys", { error });
  }
};
