// Tests of what every task needs from its node. They involve no task, so a task that fails for its own reasons can't fail them.
// Each one rejects with the reason and the remedy.

import { constants } from "node:fs";
import { access, open } from "node:fs/promises";
import { TswarmError } from "#base/errors.ts";
import { installCommand } from "#base/linux/installed-programs.ts";
import { captureProgram } from "#base/linux/program.ts";
import { readDiskSpace } from "#node-agent/reports/usage/disk-space.ts";
import { mountRootfs, removeRootfs } from "#node-agent/storage/images/rootfs.ts";

/** A container needs some dozen small files. Pulls stop much earlier, see node-agent/storage/images/layers/write-guard.ts. */
const MIN_FREE_BYTES = 1 << 20;
const MIN_FREE_INODES = 64;
/** More than a filesystem stores within its metadata. */
const TEST_BYTES = 64 << 10;
/** Creates a file without a name, see open(2). It leaves nothing behind, and programs that list the folder don't see it. */
const O_TMPFILE = 0o20000000 | constants.O_DIRECTORY;
/** Long enough for an overloaded host. */
const PROGRAM_MS = 60_000;

const FREE_SPACE = "Free some, for example with `tsctl system prune`";

const noSpace = (folder: string): TswarmError =>
  new TswarmError("exhausted", `no space is left for ${folder}. ${FREE_SPACE}`);

/** Throws, unless the folder does not exist yet or its filesystem has no O_TMPFILE. */
const unwritable =
  (folder: string) =>
  (cause: NodeJS.ErrnoException): undefined => {
    if (cause.code === "ENOENT" || cause.code === "ENOTSUP") return;
    if (cause.code === "ENOSPC") throw noSpace(folder);
    throw new TswarmError("unavailable", `${folder} can't be written: ${cause.message}`, { cause });
  };

/** Checks that the folder has room and is not read-only. Writes only to a disk that is almost full, so an idle one stays idle. */
export const checkFolder = async (folder: string): Promise<void> => {
  await access(folder, constants.W_OK).catch(unwritable(folder));
  const space = await readDiskSpace(folder).catch(unwritable(folder));
  if (space === undefined) return;
  if (space.freeBytes < MIN_FREE_BYTES) throw noSpace(folder);
  if (space.freeInodes < MIN_FREE_INODES)
    throw new TswarmError("exhausted", `no inodes are left for ${folder}. ${FREE_SPACE}`);
  // Only reserved blocks are left. Root can't use all of them: ext4 keeps up to 16 MiB for itself.
  if (space.spacePercent >= 100) await checkWriting(folder);
};

/** Writes a file in the folder. This also finds quotas and I/O errors. */
export const checkWriting = async (folder: string): Promise<void> => {
  await using file = await open(folder, O_TMPFILE | constants.O_WRONLY, 0o600).catch(unwritable(folder));
  await file?.writeFile(Buffer.alloc(TEST_BYTES)).catch(unwritable(folder));
};

/** Checks that a program starts, and that it is the right one. */
export const checkProgram = async (program: string): Promise<void> => {
  const broken = (reason: string): TswarmError =>
    new TswarmError("unavailable", `${program} ${reason}. Install it: ${installCommand([program], "reinstall")}`);
  const signal = AbortSignal.timeout(PROGRAM_MS);
  const { code, stdout, stderr } = await captureProgram([program, "--version"], { signal }).catch((error) => {
    if (error.code === "ENOENT") throw broken("is missing");
    if (["EACCES", "ENOEXEC", "ELIBBAD"].includes(error.code)) throw broken(`can't be executed (${error.code})`);
    throw error;
  });
  if (signal.aborted) throw broken("hangs");
  const [complaint = ""] = stderr.trim().split("\n");
  if (code !== 0) throw broken(`fails with exit code ${code}${complaint && ` (${complaint})`}`);
  if (stdout.length === 0) throw broken("prints no version");
};

/** Checks that a root filesystem can be mounted in the folder, which is created and removed. */
export const checkRootfs = async (dir: string): Promise<void> => {
  // An earlier agent may have ended during the check.
  await removeRootfs({ dir });
  try {
    mountRootfs({ image: { digest: "", layers: [] }, dir });
  } catch (cause) {
    const problem = `no root filesystem can be mounted: ${TswarmError.from(cause).message}`;
    const remedy = "The kernel needs overlayfs, and --data-dir a local filesystem such as ext4 or XFS";
    throw new TswarmError("unavailable", `${problem}. ${remedy}`, { cause });
  } finally {
    await removeRootfs({ dir });
  }
};
