// Keeps and reads the bytes of files. Those that arrive together are kept in one file, which is much faster than one for each.
import { createHash } from "node:crypto";
import { closeSync, openSync } from "node:fs";
import { open } from "node:fs/promises";
import { buffer } from "node:stream/consumers";
import { fieldError } from "#base/errors.ts";
import type { RawPath } from "#base/node/file-names.ts";
import { paddingFor, tarEnd, tarHeader } from "#base/node/tar/write-header.ts";
import { contentOf } from "#node-agent/storage/container-files/pack-files.ts";
import { createTimeSharing } from "#node-agent/storage/container-files/small-files.ts";
import type { WriteGuard } from "#node-agent/storage/images/layers/write-guard.ts";
import { type Content, type Entry, resolvePath, type Tree } from "./tree.ts";

type Bytes = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

export type AddContent = (bytes: Bytes) => Promise<Required<Content> & { readonly size: number }>;

const WRITTEN_AT_ONCE = 1 << 20;

/** Creates a file, to which `fill` adds one content after the other. They can be read when it has ended. */
export const writeContents = async <T>(
  file: string,
  guard: WriteGuard,
  fill: (add: AddContent) => Promise<T>,
): Promise<T> => {
  await using handle = await open(file, "wx", 0o600);
  const [waiting, shareTime]: [Uint8Array[], () => Promise<void>] = [[], createTimeSharing()];
  let [end, written] = [0, 0];
  const flush = async (): Promise<void> => {
    await handle.writeFile(Buffer.concat(waiting.splice(0)));
    written = end;
  };
  const result = await fill(async (bytes) => {
    const [offset, hash] = [end, createHash("sha256")];
    await shareTime();
    for await (const piece of bytes) {
      guard(piece.length);
      hash.update(piece);
      waiting.push(piece);
      end += piece.length;
      if (end - written >= WRITTEN_AT_ONCE) await flush();
    }
    return { file, offset, size: end - offset, digest: hash.digest("hex") };
  });
  await flush();
  return result;
};

export async function* readContent({ content, size = 0 }: Entry): AsyncGenerator<Uint8Array> {
  if (size === 0) return;
  using cleanup = new DisposableStack();
  yield* contentOf(cleanup.adopt(openSync(content!.file, "r"), closeSync), size, content!.offset);
}

export const digestOfContent = async (entry: Entry, algorithm: string, signal: AbortSignal): Promise<string> => {
  const hash = createHash(algorithm);
  for await (const piece of readContent(entry)) {
    signal.throwIfAborted();
    hash.update(piece);
  }
  return hash.digest("hex");
};

export const MAX_SMALL_FILE_BYTES = 4 << 20;

/** Follows links. Undefined if the tree has no such file. Throws `invalid` if it is too large. */
export const readSmallFile = async (tree: Tree, path: string): Promise<Buffer | undefined> => {
  const entry = tree.get(resolvePath(tree, path));
  if (entry?.type !== "file") return undefined;
  if ((entry.size ?? 0) <= MAX_SMALL_FILE_BYTES) return buffer(readContent(entry));
  throw fieldError("invalid", path, `it has ${entry.size} bytes`, `Write at most ${MAX_SMALL_FILE_BYTES}`);
};

/** Yields a tar archive. */
export async function* archiveOf(entries: Iterable<readonly [string, Entry]>): AsyncGenerator<Uint8Array> {
  const [firstNames, shareTime] = [new Map<string, string>(), createTimeSharing()];
  let last: { readonly file: RawPath; readonly descriptor: number } | undefined;
  const close = (): void => {
    if (last !== undefined) closeSync(last.descriptor);
    last = undefined;
  };
  try {
    for (const [path, entry] of entries) {
      await shareTime();
      const name = entry.type === "directory" ? `${path}/` : path;
      const first = entry.inode === undefined ? name : firstNames.getOrInsert(entry.inode, name);
      yield tarHeader(first === name ? { ...entry, name } : { ...entry, name, type: "link", size: 0, linkname: first });
      if (first !== name || !entry.size) continue;
      const { file, offset } = entry.content!;
      if (last?.file !== file) close();
      last ??= { file, descriptor: openSync(file, "r") };
      yield* contentOf(last.descriptor, entry.size, offset);
      yield paddingFor(entry.size);
    }
  } finally {
    close();
  }
  yield tarEnd();
}
