// How full a filesystem is.
import type { StatsFs } from "node:fs";
import { statfs } from "node:fs/promises";

export type DiskSpace = {
  /** From 0 to 100, not rounded. As in df, the blocks that are reserved for root count as neither used nor available. */
  readonly spacePercent: number;
  /** 0 if the filesystem has no limit. */
  readonly inodePercent: number;
  /** The number of bytes that make 100%. */
  readonly capacityBytes: number;
  /** Includes the reserved blocks. Infinite if the filesystem has no limit. */
  readonly freeBytes: number;
  readonly freeInodes: number;
};

type Counts = Pick<StatsFs, "blocks" | "bfree" | "bavail" | "bsize" | "files" | "ffree">;

const percent = (part: number, whole: number): number => (whole > 0 ? (100 * Math.max(part, 0)) / whole : 0);

export const diskSpaceOf = ({ blocks, bfree, bavail, bsize, files, ffree }: Counts): DiskSpace => {
  const used = blocks - bfree;
  return {
    spacePercent: percent(used, used + bavail),
    inodePercent: percent(files - ffree, files),
    capacityBytes: (used + bavail) * bsize,
    freeBytes: blocks === 0 ? Number.POSITIVE_INFINITY : bfree * bsize,
    freeInodes: files === 0 ? Number.POSITIVE_INFINITY : ffree,
  };
};

export const readDiskSpace = async (path: string): Promise<DiskSpace> => diskSpaceOf(await statfs(path));

/** The share of what runs out first. */
export const usedPercent = ({ spacePercent, inodePercent }: Pick<DiskSpace, "spacePercent" | "inodePercent">): number =>
  Math.max(spacePercent, inodePercent);
