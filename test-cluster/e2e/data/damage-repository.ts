// What bad disks and buckets do to a restic repository in a folder.
import { globSync, readFileSync, statSync, writeFileSync } from "node:fs";

/** @param rank 1 for the second largest */
export const largestPack = (folder: string, rank = 0): string =>
  globSync(`${folder}/data/*/*`).sort((a, b) => statSync(b).size - statSync(a).size)[rank]!;

export const snapshotFile = (folder: string, id: string): string => globSync(`${folder}/snapshots/${id}*`)[0]!;

/** A second call undoes the first. */
export const flipBit = (file: string): void => {
  const bytes = readFileSync(file);
  bytes[bytes.length >> 1]! ^= 1;
  writeFileSync(file, bytes);
};
