// Packs and unpacks files of this machine with the system's `tar`.
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { statSync } from "node:fs";
import { basename, dirname } from "node:path";
import { pipeline } from "node:stream/promises";
import { TswarmError } from "#base/errors.ts";
import { replaceFile } from "#tsctl/replace-file.ts";

export type LocalArchives = {
  /** Undefined if there is nothing at `path`. Follows links. */
  kindOf(path: string): "folder" | "file" | undefined;
  /**
   * Yields an archive of one file or folder.
   * @param name a name in `folder`, or "." for the folder itself
   * @param followLinks whether to store what links lead to
   */
  pack(folder: string, name: string, followLinks: boolean): AsyncIterable<Uint8Array>;
  /** @param keepOwners whether the files get the owners that the archive names, which needs root */
  unpack(folder: string, archive: AsyncIterable<Uint8Array>, keepOwners: boolean): Promise<void>;
  /**
   * Unpacks one file. It replaces what is at `path` only when it is whole.
   * @param archiveAs returns an archive in which the file has this name
   */
  unpackFile(path: string, archiveAs: (name: string) => AsyncIterable<Uint8Array>, keepOwners: boolean): Promise<void>;
};

/** Resolves when the program has succeeded, and otherwise rejects with what it has printed. */
const finished = async (program: ChildProcess): Promise<void> => {
  let printed = "";
  program.stderr!.setEncoding("utf8").on("data", (text: string) => {
    printed = (printed + text).slice(-4_096);
  });
  const [code] = await once(program, "close");
  if (code !== 0) throw new TswarmError("invalid", printed.trim().replaceAll(/^tar: /gm, "") || "tar failed");
};

/**
 * Otherwise the tar of macOS adds a file "._NAME" for each file with extended attributes, and GNU tar reads backslashes in
 * paths as escapes.
 */
const tarEnv = (): NodeJS.ProcessEnv => ({ ...process.env, COPYFILE_DISABLE: "1", TAR_OPTIONS: "--no-unquote" });

/** Starts `tar`. Errors of `done` wait until the caller has transferred the data. */
const startTar = (args: readonly string[]) => {
  // The bundle replaces imports of this module by a stub, see scripts/build.ts.
  const program = process.getBuiltinModule("node:child_process").spawn("tar", args, { env: tarEnv() });
  const done = finished(program);
  done.catch(() => {});
  return { stdin: program.stdin, stdout: program.stdout, done };
};

async function* createArchive(folder: string, args: readonly string[]): AsyncGenerator<Uint8Array> {
  const { stdin, stdout, done } = startTar(["-c", "-f", "-", "-C", folder, ...args]);
  stdin.on("error", () => {}).end();
  yield* stdout;
  await done;
}

export const localArchives: LocalArchives = {
  kindOf(path) {
    const stat = statSync(path, { throwIfNoEntry: false });
    if (stat === undefined) return undefined;
    return stat.isDirectory() ? "folder" : "file";
  },
  pack: (folder, name, followLinks) => createArchive(folder, [...(followLinks ? ["--dereference"] : []), "--", name]),
  async unpack(folder, archive, keepOwners) {
    const owners = keepOwners ? "--same-owner" : "--no-same-owner";
    const { stdin, done } = startTar(["-x", "-p", owners, "-f", "-", "-C", folder]);
    // If the program has ended early, its own error says why.
    await pipeline(archive, stdin).catch(async (error) => {
      if (error.code === "EPIPE" || error.code === "ERR_STREAM_PREMATURE_CLOSE") return;
      await done.catch(() => {});
      throw error;
    });
    await done;
  },
  async unpackFile(path, archiveAs, keepOwners) {
    // The next copy to this path removes what a killed one has left. The file's own name may be too long for a suffix.
    const part = `tsctl-${process.getBuiltinModule("node:crypto").hash("sha256", basename(path)).slice(0, 16)}.part`;
    const folder = dirname(path);
    await replaceFile(path, `${folder}/${part}`, () => localArchives.unpack(folder, archiveAs(part), keepOwners));
  },
};
