// Gives empty volumes the files of an image. A running container may have mounted the volume, so its folder must stay, and the
// container may write to it at any time. The files are therefore copied to a staging folder, which is renamed when it is complete
// and on disk. Then its entries are moved into the volume without replacing any. After a crash, the next use of the volume
// discards a partial copy, and finishes moving a complete one.

import { existsSync, lstatSync, mkdirSync, readdirSync, renameSync, statSync } from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import { TswarmError } from "#base/errors.ts";
import { resolveBelow, syncFilesystem } from "#base/linux/files.ts";
import { isMounted } from "#base/linux/mount-table.ts";
import { programOutput, runProgram } from "#base/linux/program.ts";
import { removeFolders } from "#base/linux/remove-folders.ts";
import { ANSWER_LIMIT_MS } from "#node-agent/storage/volumes/filesystem.ts";
import { filesPath } from "#node-agent/storage/volumes/volume-folder.ts";

/** A folder of an image, whose files an empty volume gets. */
export type ImageFolder = { readonly rootfs: string; readonly target: string };

/** Copying the files of an image may take this long. */
export const COPY_LIMIT_MS = 600_000;
const PARTIAL = "_new";
const COMPLETE = "_ready";
/** The prefix of staging folders that are inside of a volume. They don't count as its files. */
const STAGING = ".tswarm-copy-";
const FIRST_ENTRY = ["-mindepth", "1", "-maxdepth", "1", "!", "-name", `${STAGING}*`, "-print", "-quit"];

/**
 * Runs the script $3 with the further arguments in a namespace of mounts where $1 is /from, $2 is /to, and nothing else can be
 * changed. A container that uses the volume, also on another node, could replace a new folder by a symbolic link to a folder of
 * the host. /sys is only a place for the new root.
 */
const CONFINED = `set -e
mount -t tmpfs tmpfs /sys
cd /sys
mkdir from to
for folder in bin lib lib64 usr; do
  if test -L /$folder; then cp -P /$folder .
  elif test -d /$folder; then mkdir $folder; mount -o bind,ro /$folder $folder
  fi
done
test -z "$1" || mount -o bind,ro "$1" from
mount --bind "$2" to
mount -o remount,bind,ro /sys
shift 2
exec chroot . /bin/sh -ec "$@"`;

/** $1 is the folder of the volume's files, $2 and $3 are the staging folders. $4 is empty if there is nothing to copy, and $5 unless the volume is new. */
const FILL = `files=$1 partial=$2 complete=$3
is_empty() { test -z "$(find "$1" ${FIRST_ENTRY.map((word) => `'${word}'`).join(" ")})"; }
exists() { test -e "$1" || test -L "$1"; }
# For a folder without entries. cp alone would keep the sticky bit of a new tmpfs.
copy_attributes() { cp -a "$1/." "$files"; chmod --reference="$1" "$files"; }
trap 'rm -rf "$partial"' EXIT
rm -rf "$partial"
if ! exists "$complete"; then
  test -n "$4" && is_empty "$files" || exit 0
  if is_empty /from; then
    # An empty folder of any image must not take the volume away from the program that has got it.
    if test -n "$5" || test "$(stat -L -c %u:%g:%a "$files")" = 0:0:755; then copy_attributes /from; fi
    exit
  fi
  cp -a /from/. "$partial"
  sync -f "$partial"
  is_empty "$files" || exit 0
  mv -T "$partial" "$complete"
fi
cd -P "$complete"
test "$PWD" = "$complete" || { echo "$complete is a symbolic link" >&2; exit 1; }
# Some versions of mv fail if they skip a file, so the loop checks the result.
find . -mindepth 1 -maxdepth 1 -exec mv -n -t "$files" {} + || true
for name in * .[!.]* ..?*; do
  if exists "./$name"; then exists "$files/$name"; rm -rf "./$name"; fi
done
copy_attributes .
rmdir "$complete"`;

const confined = (from: string, to: string, script: string, ...args: string[]): string[] => [
  ...["/usr/bin/unshare", "--mount", "/bin/sh", "-c", CONFINED, "sh", from, to],
  ...[script, "sh", ...args],
];

const runCopy = async (command: readonly string[]): Promise<void> => {
  try {
    await runProgram("failed to copy the image's files", command, COPY_LIMIT_MS);
  } catch (cause) {
    const { code, message } = TswarmError.from(cause);
    throw new TswarmError(code, `${message}. If the volume does not need them, mount it with nocopy.`, { cause });
  }
};

/** The path of the folder on the host. Undefined if the image does not have it. */
const pathOf = ({ rootfs, target }: ImageFolder): string | undefined => {
  // Symbolic links of the image must not lead to folders of the host.
  const path = resolveBelow(rootfs, target);
  return path !== undefined && statSync(path).isDirectory() ? path : undefined;
};

/** Reads a folder in which a filesystem may be mounted. */
export const isEmpty = async (path: string): Promise<boolean> => {
  const command = ["/usr/bin/find", "-H", path, ...FIRST_ENTRY];
  return (await programOutput(`failed to read ${path}`, command, ANSWER_LIMIT_MS)).text === "";
};

/** Copies a folder of an image. Does nothing if the image does not have it. */
export const copyFromImage = async (image: ImageFolder, to: string): Promise<void> => {
  const from = pathOf(image);
  if (from !== undefined) await runCopy(confined(from, to, "exec cp -a /from/. /to"));
};

/** Gives the files of one user in a folder to another. The folder itself changes last, so an interrupted call can be noticed. */
export const changeOwner = async (folder: string, from: number, to: { uid: number; gid: number }): Promise<void> => {
  const command = confined("", folder, `exec chown -R -h --from=${from} ${to.uid}:${to.gid} /to`);
  await runProgram("failed to give the volume's files to the container's user", command, COPY_LIMIT_MS);
};

/**
 * Creates the folder for the files of a new volume, with all files of the image or not at all.
 * @param isDurable the volume is used again after a power loss, which must not leave it with empty files
 */
export const createFiles = async (
  folder: string,
  image: ImageFolder | undefined,
  isDurable: boolean,
): Promise<void> => {
  const partial = join(folder, PARTIAL);
  if (existsSync(partial)) await removeFolders(partial);
  mkdirSync(partial, { recursive: true, mode: 0o755 });
  if (image !== undefined) await copyFromImage(image, partial);
  if (isDurable && readdirSync(partial).length > 0) await syncFilesystem(partial);
  renameSync(partial, filesPath(folder, {}));
};

/**
 * The staging folders of a volume. Files can only be moved within a mount, so those of another filesystem are inside of the volume.
 * Other nodes may use that filesystem too, so their names identify the volume's folder on this node.
 */
export const stagingFolders = (folder: string, files: string): Readonly<Record<"partial" | "complete", string>> => {
  if (!isMounted(files) && !lstatSync(files).isSymbolicLink())
    return { partial: join(folder, PARTIAL), complete: join(folder, COMPLETE) };
  const { ino, birthtimeNs } = statSync(folder, { bigint: true });
  const start = join(files, `${STAGING}${ino}-${birthtimeNs}`);
  return { partial: start + PARTIAL, complete: start + COMPLETE };
};

/**
 * Gives an existing volume the files, owner and permissions of the image's folder, unless it has files when the copy begins or
 * ends. Also cleans up after an interrupted call, even without an image.
 * @param files the folder with the volume's files. If it is another filesystem, its server must have answered
 * @param isNew it was just mounted. Otherwise an empty folder of the image changes only a volume whose owner and mode nobody has set
 */
export const fillIfEmpty = async (
  folder: string,
  files: string,
  image: ImageFolder | undefined,
  isNew: boolean,
): Promise<void> => {
  const from = (image && pathOf(image)) ?? "";
  // In this order: a volume whose files are still being moved is not empty, but has a staging folder.
  const needsFiles = from !== "" && (await isEmpty(files));
  const { partial, complete } = stagingFolders(folder, files);
  if (!needsFiles && !existsSync(partial) && !existsSync(complete)) return;
  const root = dirname(partial);
  const inside = [relative(root, files), basename(partial), basename(complete)].map((name) => join("/to", name));
  // The copy of a former agent may still be running.
  await runCopy(["/usr/bin/flock", folder, ...confined(from, root, FILL, ...inside, from, isNew ? "new" : "")]);
};
