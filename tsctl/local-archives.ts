// Packs and unpacks files of this machine with the system's `tar`.
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { statSync } from "node:fs";
import { pipeline } from "node:stream/promises";
import { TswarmError } from "#base/errors.ts";

/** The bundle replaces imports of this module by a stub, see scripts/build.ts. */
const { spawn } = process.getBuiltinModule("node:child_process");

export type LocalArchives = {
  /** Undefined if there is nothing at `path`. Follows links. */
  kindOf(path: string): "folder" | "file" | undefined;
  /**
   * Yields an archive of one file or folder.
   * @param name a name in `folder`, or "." for the folder itself
   * @param followLinks whether to store what links lead to
   */
  pack(folder: string, name: string, followLinks: boolean): AsyncIterable<Uint8Array>;
  /** Yields an archive of these files and folders. Folders are added without their contents. */
  packFiles(folder: string, names: readonly string[]): AsyncIterable<Uint8Array>;
  /** @param keepOwners whether the files get the owners that the archive names, which needs root */
  unpack(folder: string, archive: AsyncIterable<Uint8Array>, keepOwners: boolean): Promise<void>;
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

export const localArchives: LocalArchives = {
  kindOf(path) {
    const stat = statSync(path, { throwIfNoEntry: false });
    if (stat === undefined) return undefined;
    return stat.isDirectory() ? "folder" : "file";
  },
  async *pack(folder, name, followLinks) {
    const flags = followLinks ? ["--dereference"] : [];
    const program = spawn("tar", ["-c", ...flags, "-f", "-", "-C", folder, "--", name], {
      stdio: ["ignore", "pipe", "pipe"],
      env: tarEnv(),
    });
    const done = finished(program);
    done.catch(() => {});
    yield* program.stdout! as AsyncIterable<Uint8Array>;
    await done;
  },
  async *packFiles(folder, names) {
    const args = ["-c", "--no-recursion", "-f", "-", "-C", folder, "--null", "-T", "-"];
    const program = spawn("tar", args, { stdio: "pipe", env: tarEnv() });
    const done = finished(program);
    done.catch(() => {});
    program.stdin.on("error", () => {}).end(names.map((name) => `./${name}\0`).join(""));
    yield* program.stdout as AsyncIterable<Uint8Array>;
    await done;
  },
  async unpack(folder, archive, keepOwners) {
    const owners = keepOwners ? "--same-owner" : "--no-same-owner";
    const program = spawn("tar", ["-x", "-p", owners, "-f", "-", "-C", folder], {
      stdio: ["pipe", "ignore", "pipe"],
      env: tarEnv(),
    });
    const done = finished(program);
    done.catch(() => {});
    // If the program has ended early, its own error says why.
    await pipeline(archive, program.stdin!).catch((error) => {
      if (error.code !== "EPIPE" && error.code !== "ERR_STREAM_PREMATURE_CLOSE") throw error;
    });
    await done;
  },
};
