// Reads the files that a stack ships. Links inside a source stay links, so nothing outside of it is ever read.

import { lstatSync, readdirSync, readlinkSync, realpathSync, type Stats, statSync } from "node:fs";
import { dirname, isAbsolute, join, resolve } from "node:path";
import { attempt } from "#base/attempt.ts";
import { fieldError, TswarmError } from "#base/errors.ts";
import { packTree } from "#proto/file-tree.ts";
import type { TreeEntry } from "#proto/gen/file_tree.ts";
import { SHIPPING_LIMITS } from "#proto/model/shipped-files.ts";
import { relativePath } from "#specs/stack/paths.ts";
import type { Kind } from "#specs/stack/shipping/decide.ts";
import type { Packed, PackOptions, Project } from "#specs/stack/shipping/ship.ts";
import { isBelow } from "#specs/stack/shipping/sources.ts";
import { fileReason } from "#tsctl/output/errors.ts";
import { readLocalFile } from "#tsctl/read-limited.ts";

/** They only keep an empty folder in a repository, or a file manager has left them. */
const PLACEHOLDERS: ReadonlySet<string> = new Set([".gitkeep", ".keep", ".gitignore", ".DS_Store"]);

type Limit = keyof typeof SHIPPING_LIMITS;

const LIMIT_TEXTS: Readonly<Record<Limit, string>> = {
  entries: `${SHIPPING_LIMITS.entries} files and folders`,
  bytes: `${SHIPPING_LIMITS.bytes >> 20} MiB`,
  packedBytes: `${SHIPPING_LIMITS.packedBytes >> 10} KiB after compression`,
};

/** Enough to tell code from data. A folder of data may have millions. */
const SAMPLED_ENTRIES = 5_000;

const isIn = (path: string, folder: string): boolean => path === folder || isBelow(path, folder);

const hasContent = (folder: string): boolean =>
  readdirSync(folder, { withFileTypes: true }).some((entry) =>
    entry.isDirectory() ? hasContent(join(folder, entry.name)) : !PLACEHOLDERS.has(entry.name),
  );

class LocalProject implements Project {
  readonly #directory: string;
  #spent: Record<Limit, number> = { entries: 0, bytes: 0, packedBytes: 0 };

  constructor(directory: string) {
    this.#directory = directory;
  }

  kindOf(source: string): Kind {
    return this.#reading(source, () => {
      if (lstatSync(source, { throwIfNoEntry: false }) === undefined) {
        // As a volume, it would hide the folder that a user of Windows has meant.
        if (!relativePath(this.#directory, source).includes("\\")) return "missing";
        throw this.#error(source, "it does not exist, and has a backslash", "Separate folders with /");
      }
      this.#checkLink(source, source, realpathSync(source));
      const stats = statSync(source);
      if (!stats.isDirectory()) return stats.size === 0 ? "empty file" : "file";
      if (hasContent(source)) return "folder";
      return readdirSync(source).every((name) => PLACEHOLDERS.has(name)) ? "empty folder" : "skeleton";
    });
  }

  entriesOf(source: string, skipped: ReadonlySet<string>): string[] {
    const entries: string[] = [];
    const folders = [""];
    // The loop also visits the folders that it adds.
    for (const folder of folders) {
      if (entries.length >= SAMPLED_ENTRIES) break;
      // What can't be read is refused later, if it is needed.
      for (const entry of attempt(() => readdirSync(join(source, folder), { withFileTypes: true })) ?? []) {
        if (entry.name === ".git" || skipped.has(join(source, folder, entry.name))) continue;
        const path = `${folder}${entry.name}${entry.isDirectory() ? "/" : ""}`;
        entries.push(path);
        if (entry.isDirectory()) folders.push(path);
      }
    }
    return entries;
  }

  pack(source: string, { emptied, as }: PackOptions): Packed {
    if (this.kindOf(source) === "missing") throw this.#error(source, "it does not exist", "Create it");
    // A source that is refused leaves the room to the others.
    const spent = { ...this.#spent };
    const spend = (limit: Limit, amount: number): void => {
      spent[limit] += amount;
      if (spent[limit] <= SHIPPING_LIMITS[limit]) return;
      const reason = `the stack would ship more than ${LIMIT_TEXTS[limit]}`;
      throw this.#error(source, reason, "Put large files into an image with build");
    };
    const entries: TreeEntry[] = as === undefined ? [] : [{ path: "", mode: 0o755, content: undefined }];
    const add = (file: string, path: string): void =>
      this.#reading(file, () => {
        const stats = file === source ? statSync(file) : lstatSync(file);
        spend("entries", 1);
        spend("bytes", Buffer.byteLength(path) + (stats.isDirectory() ? 0 : stats.size));
        const mode = stats.isSymbolicLink() ? 0 : stats.mode & 0o7777;
        entries.push({ path, mode, content: this.#contentOf(source, file, stats) });
        if (!stats.isDirectory() || (file !== source && emptied.has(file))) return;
        for (const name of readdirSync(file).sort()) if (name !== ".git") add(join(file, name), join(path, name));
      });
    add(source, as ?? "");
    const data = packTree(entries);
    spend("packedBytes", data.length);
    this.#spent = spent;
    const sizes = entries.flatMap(({ content }) => (content?.$case === "data" ? content.value.length : []));
    return { data, files: sizes.length, bytes: sizes.reduce((sum, size) => sum + size, 0) };
  }

  #contentOf(source: string, file: string, stats: Stats): TreeEntry["content"] {
    if (stats.isDirectory()) return undefined;
    if (stats.isFile()) return { $case: "data", value: readLocalFile(file) };
    if (!stats.isSymbolicLink()) throw this.#error(file, "it is a socket, a pipe or a device", "Remove it");
    const value = readlinkSync(file);
    if (isAbsolute(value))
      throw this.#error(file, `it is a link to the absolute path ${value}`, "Replace it by a relative link or a copy");
    this.#checkLink(
      source,
      file,
      attempt(() => realpathSync.native(file)) ?? resolve(realpathSync(dirname(file)), value),
    );
    return { $case: "link", value };
  }

  /** A source such as ../shared belongs to the project too, because the stack file names it. */
  #checkLink(source: string, link: string, target: string): void {
    const project = realpathSync(this.#directory);
    if (isIn(target, project) || isIn(target, resolve(project, relativePath(this.#directory, source)))) return;
    throw this.#error(link, `a link leads out of the project, to ${target}`, "Replace the link by a copy");
  }

  #reading<T>(path: string, read: () => T): T {
    try {
      return read();
    } catch (error) {
      if (error instanceof TswarmError) throw error;
      // Node.js replaces the bytes that it can't decode.
      if (path.includes("\ufffd")) throw this.#error(path, "its name is not UTF-8", "Rename it");
      throw this.#error(path, fileReason(error), "Make it readable");
    }
  }

  #error(path: string, reason: string, remedy: string): TswarmError {
    return fieldError("invalid", relativePath(this.#directory, path), reason, remedy);
  }
}

/** The limits apply to all that is packed with the result. */
export const projectIn = (directory: string): Project => new LocalProject(directory);
