// The disk that holds a machine's data.
import { mkdirSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { imageStore } from "#test-cluster/harness/images/image-store.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

const DISK_BYTES = 8 * 2 ** 30;

/** Creates the disk, a sparse file with ext4, with the images of these archives in the agent's data directory. */
export const createDataDisk = async (disk: string, archives: readonly string[]): Promise<void> => {
  const files = `${disk}.files`;
  mkdirSync(join(files, "data"), { recursive: true });
  if (archives.length > 0) run("cp", ["--archive", await imageStore(archives), join(files, "data/images")]);
  writeFileSync(disk, "");
  truncateSync(disk, DISK_BYTES);
  run("mkfs.ext4", ["-q", "-F", "-d", files, disk]);
  rmSync(files, { recursive: true });
};
