// Packs the current state of the project into a disk image, which takes 2 s.
import { readdirSync, rmSync } from "node:fs";
import { join, relative, resolve } from "node:path";
import { run } from "#test-cluster/harness/namespaces/system.ts";

const projectRoot = resolve(import.meta.dirname, "../../..");
/** The files and folders in build/ that the machines need. The rest of it is too large to pack. */
const wanted = (process.env.TSWARM_TEST_BUILT ?? "")
  .split(":")
  .filter((path) => path !== "")
  .map((path) => relative(projectRoot, resolve(projectRoot, path)));

/** Returns the paths that must be left out so that only the wanted parts of `path` remain. */
const unwantedIn = (path: string): string[] => {
  if (wanted.includes(path)) return [];
  if (!wanted.some((part) => part.startsWith(`${path}/`))) return [path];
  return readdirSync(join(projectRoot, path)).flatMap((name) => unwantedIn(join(path, name)));
};

export const packProject = (disk: string, attempts = 3): void => {
  const without = [".git", ...unwantedIn("build")].map((name) => `--exclude-path=${name}`);
  try {
    // -x-1: no extended attributes. mkfs would also read those of excluded files, which fails on mounted filesystems.
    run("mkfs.erofs", ["--quiet", "-x-1", ...without, disk, projectRoot]);
  } catch (error) {
    rmSync(disk, { force: true });
    // mkfs fails if another process removes a file in the meantime: try again.
    if (attempts === 1) throw error;
    packProject(disk, attempts - 1);
  }
};
