// Reads the first files of a volume as a tar archive, one piece at a time. Links stay links, so nothing outside of the source is read.

import { createHash } from "node:crypto";
import { accessSync, constants, lstatSync, readlinkSync, type Stats, statSync } from "node:fs";
import { open } from "node:fs/promises";
import { fieldError, TswarmError } from "#base/errors.ts";
import { decodeName, namesIn, rawPath } from "#base/node/file-names.ts";
import { type NewEntry, paddingFor, tarEnd, tarHeader } from "#base/node/tar/write-header.ts";
import { SENDER_ID } from "#proto/model/shipped-files.ts";
import type { PackOptions } from "#specs/stack/shipping/ship.ts";
import { fileReason } from "#tsctl/output/errors.ts";

const PIECE_BYTES = 256 << 10;

type Entry = { readonly file: string; readonly name: string; readonly stats: Stats };

export type FirstFiles = {
  /** Of the regular files. */
  readonly bytes: number;
  /** Throws before the end of the archive if the files have changed since they were measured. */
  archive(onRead: (bytes: number) => void): AsyncGenerator<Uint8Array>;
};

const unreadable = (file: string, error: unknown): TswarmError =>
  error instanceof TswarmError ? error : fieldError("invalid", file, fileReason(error), "Make it readable");

const reading = <T>(file: string, read: () => T): T => {
  try {
    return read();
  } catch (error) {
    throw unreadable(file, error);
  }
};

/** Sockets, pipes and devices are left out. They mean nothing without the programs of this machine. */
function* entriesOf(source: string, { emptied, as = "." }: PackOptions): Generator<Entry> {
  function* visit(file: string, name: string): Generator<Entry> {
    const stats = reading(file, () => (file === source ? statSync(file) : lstatSync(rawPath(file))));
    if (stats.isFile() || stats.isDirectory() || stats.isSymbolicLink()) yield { file, name, stats };
    if (!stats.isDirectory() || (file !== source && emptied.has(file))) return;
    for (const child of reading(file, () => namesIn(rawPath(file))))
      yield* visit(`${file}/${child}`, `${name}/${child}`);
  }
  yield* visit(source, as);
}

/** The `state` changes with any write. */
const measure = (entries: Iterable<Entry>): { readonly bytes: number; readonly state: string } => {
  const hash = createHash("sha256");
  let bytes = 0;
  for (const { file, name, stats } of entries) {
    hash.update(`${name}\0${stats.size} ${stats.ctimeMs}\0`);
    if (!stats.isFile()) continue;
    reading(file, () => accessSync(rawPath(file), constants.R_OK));
    bytes += stats.size;
  }
  return { bytes, state: hash.digest("hex") };
};

const changed = (file: string): TswarmError =>
  fieldError("conflict", file, "it has changed while it was sent", "Stop the program that writes to it");

async function* contentOf({ file, stats }: Entry): AsyncGenerator<Uint8Array> {
  try {
    await using handle = await open(rawPath(file));
    for (let left = stats.size; left > 0;) {
      const piece = Buffer.allocUnsafe(Math.min(left, PIECE_BYTES));
      const { bytesRead } = await handle.read(piece, 0, piece.length);
      if (bytesRead === 0) throw changed(file);
      left -= bytesRead;
      yield piece.subarray(0, bytesRead);
    }
  } catch (error) {
    throw unreadable(file, error);
  }
}

/** @param sender the id of the user whose files the container's user gets */
const headerOf = ({ file, name, stats }: Entry, sender: number | undefined): NewEntry => {
  const { mode, mtime, size } = stats;
  const [uid, gid] = stats.uid === sender ? [SENDER_ID, SENDER_ID] : [stats.uid, stats.gid];
  const common = { name, mode, mtime, uid, gid };
  if (stats.isDirectory()) return { ...common, type: "directory" };
  if (stats.isFile()) return { ...common, type: "file", size };
  return {
    ...common,
    type: "symlink",
    linkname: decodeName(reading(file, () => readlinkSync(rawPath(file), "latin1"))),
  };
};

/**
 * Throws `invalid` if a file can't be read.
 * @param user the id of the user whose files go to the container's user. A source of anybody else keeps all its owners, because a
 * container has chosen them
 */
export const firstFilesOf = (source: string, options: PackOptions, user: number | undefined): FirstFiles => {
  const { bytes, state } = measure(entriesOf(source, options));
  const sender = statSync(source).uid === user ? user : undefined;
  async function* archive(onRead: (bytes: number) => void): AsyncGenerator<Uint8Array> {
    for (const entry of entriesOf(source, options)) {
      yield tarHeader(headerOf(entry, sender));
      if (!entry.stats.isFile()) continue;
      for await (const piece of contentOf(entry)) {
        yield piece;
        onRead(piece.length);
      }
      yield paddingFor(entry.stats.size);
    }
    // The copy of a running database would be damaged.
    if (measure(entriesOf(source, options)).state !== state) throw changed(source);
    yield tarEnd();
  }
  return { bytes, archive };
};
