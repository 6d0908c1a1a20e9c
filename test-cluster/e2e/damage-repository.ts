// What bad disks and buckets do to a restic repository in a folder.
import { globSync, readFileSync, statSync, writeFileSync } from "node:fs";

export const largestPack = (folder: string): string =>
  globSync(`${folder}/data/*/*`).sort((a, b) => statSync(b).size - statSync(a).size)[0]!;

export const snapshotFile = (folder: string, id: string): string => globSync(`${folder}/snapshots/${id}*`)[0]!;

/** A second call undoes the first. */
export const flipBit = (file: string): void => {
  const bytes = readFileSync(file);
  bytes[bytes.length >> 1]! ^= 1;
  writeFileSync(file, bytes);
};
