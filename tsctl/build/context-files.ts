// Lists and reads the files of a context, without those in its .dockerignore.
import {
  closeSync,
  existsSync,
  fstatSync,
  lstatSync,
  openSync,
  readdirSync,
  readlinkSync,
  readSync,
  type Stats,
} from "node:fs";
import { join, sep } from "node:path";
import { fieldError } from "#base/errors.ts";
import type { Folder } from "#client/build-folders.ts";
import type { FileEntry } from "#proto/gen/node.ts";
import { decodeBuildText } from "#specs/build-text.ts";
import { type IgnoreRule, ignoreRules, ignoreTest, mayHaveExceptions, nameTest } from "#specs/dockerignore.ts";
import { fileReason } from "#tsctl/output/errors.ts";
import { readLocalFile } from "#tsctl/read-limited.ts";

const readOrExplain = <T>(path: string, read: (path: string) => T, remedy: string): T => {
  try {
    return read(path);
  } catch (cause) {
    throw fieldError("invalid", path, `can't read it: ${fileReason(cause)}`, remedy, cause);
  }
};

const rulesIn = (file: string): IgnoreRule[] => {
  if (!existsSync(file)) return [];
  const bytes = readOrExplain(file, readLocalFile, "Correct or remove it");
  return ignoreRules(decodeBuildText(bytes, file).replaceAll(sep, "/"), file);
};

const UNREADABLE = "Check its permissions, or list it in .dockerignore";

/** Undefined for sockets and devices, which are left out. */
const typeOf = (stat: Stats): string | undefined => {
  if (stat.isFile()) return "file";
  if (stat.isDirectory()) return "directory";
  if (stat.isSymbolicLink()) return "symlink";
  return stat.isFIFO() ? "fifo" : undefined;
};

/** @param firstPaths of the files with several names, by their inodes */
const entryOf = (
  folder: string,
  path: string,
  stat: Stats,
  type: string,
  firstPaths: Map<string, string>,
): FileEntry => {
  const { mode, size, mtimeMs, ctimeMs, dev, ino, nlink } = stat;
  const first =
    type === "file" && nlink > 1 && Number.isSafeInteger(ino) ? firstPaths.getOrInsert(`${dev} ${ino}`, path) : path;
  // Windows has no rights to execute, so Docker gives them to all files.
  const rights = process.platform === "win32" ? 0o755 : mode & 0o7777;
  const entry = {
    path,
    type,
    mode: rights,
    size: 0,
    modifiedMs: Math.max(0, Math.floor(mtimeMs)),
    link: "",
    stamp: "",
  };
  if (first !== path) return { ...entry, type: "link", link: first };
  if (type === "symlink") return { ...entry, link: readlinkSync(join(folder, path)).replaceAll(sep, "/") };
  // No program can set the time of the last change. Filesystems that count whole seconds can miss a change.
  return type === "file" ? { ...entry, size, stamp: ctimeMs % 1_000 === 0 ? "" : `${ino} ${ctimeMs}` } : entry;
};

const PIECE_BYTES = 256 << 10;

function* contentOf(file: string, size: number): Generator<Uint8Array> {
  using cleanup = new DisposableStack();
  const descriptor = cleanup.adopt(
    readOrExplain(file, (path) => openSync(path, "r"), UNREADABLE),
    closeSync,
  );
  const changed = (): Error => fieldError("invalid", file, "it has changed during the build", "Build again");
  for (let left = size; left > 0;) {
    const piece = Buffer.allocUnsafe(Math.min(left, PIECE_BYTES));
    const length = readSync(descriptor, piece);
    left -= length;
    // Before the last bytes, because the builder goes on when it has them.
    if (length === 0 || (left === 0 && fstatSync(descriptor).size !== size)) throw changed();
    yield piece.subarray(0, length);
  }
}

/** Whether a path is on the way to one of the patterns, or below it. */
const pathTest = (patterns: readonly string[]): ((path: string) => boolean) => {
  const tests = patterns.map((pattern) => pattern.split("/").map(nameTest));
  return (path) =>
    tests.length === 0 || tests.some((parts) => path.split("/", parts.length).every((name, i) => parts[i]!(name)));
};

/**
 * @param paths see FolderRequest
 * @param dockerfile its path. An ignore file beside it replaces those of the folder
 */
export const contextFolder = (folder: string, paths: readonly string[], dockerfile?: string): Folder => {
  const own = `${dockerfile}.dockerignore`;
  const files =
    dockerfile && existsSync(own) ? [own] : [join(folder, ".dockerignore"), join(folder, ".containerignore")];
  const ofFiles = files.map(rulesIn);
  const [tests, rules, isAsked] = [ofFiles.map(ignoreTest), ofFiles.flat(), pathTest(paths)];
  const [entries, firstPaths] = [[] as FileEntry[], new Map<string, string>()];
  const visit = (parent: string): void => {
    for (const name of readOrExplain(join(folder, parent), (path) => readdirSync(path), UNREADABLE)) {
      const path = parent === "" ? name : `${parent}/${name}`;
      const isWanted = !tests.some((isIgnored) => isIgnored(path));
      if (!isAsked(path) || (!isWanted && !mayHaveExceptions(rules, path))) continue;
      const stat = readOrExplain(
        `${folder}/${path}`,
        (file) => lstatSync(file),
        name.includes("\ufffd") ? "Give it a name in UTF-8" : UNREADABLE,
      );
      const type = typeOf(stat);
      if (type === undefined || (!isWanted && type !== "directory")) continue;
      const length = entries.push(entryOf(folder, path, stat, type, firstPaths));
      if (type === "directory") visit(path);
      if (!isWanted && entries.length === length) entries.pop();
    }
  };
  visit("");
  const depth = Math.max(0, ...paths.map((path) => path.split("/").length));
  // A link on the way may lead anywhere.
  if (entries.some(({ type, path }) => type === "symlink" && path.split("/").length <= depth))
    return contextFolder(folder, [], dockerfile);
  return {
    entries,
    *read(indexes) {
      for (const index of indexes) yield* contentOf(`${folder}/${entries[index]!.path}`, entries[index]!.size);
    },
  };
};
