// Writes the entries of an image archive to a temporary directory. The files have numbers as names, so that names in
// the archive can't lead out of the directory.
import { createHash } from "node:crypto";
import { open } from "node:fs/promises";
import { join, posix } from "node:path";
import { tarEntries } from "#node-agent/storage/images/layers/tar-entries.ts";
import { ENTRY_BYTES, type WriteGuard } from "#node-agent/storage/images/layers/write-guard.ts";
import type { Blob } from "./oci.ts";

export type SpooledFile = Blob & { readonly path: string };

/**
 * The file of each entry, by the entry's name. Links are resolved: older versions of `docker save` write equal layers
 * once and link to them.
 */
export type SpooledArchive = ReadonlyMap<string, SpooledFile>;

export type ExpectedFiles = {
  /** Must be called before a file is received. Throws `invalid` if too much data does not belong to the image. */
  check(name: string, sizeBytes: number): void;
  /** Must be called when a file was received. */
  received(name: string, file: SpooledFile): Promise<void>;
};

/**
 * Reads a tar archive (optionally compressed) and writes its files into the existing directory `dir`.
 * @param expected limits the other files
 */
export const spoolArchive = async (
  source: AsyncIterable<Uint8Array>,
  dir: string,
  guard: WriteGuard,
  expected?: ExpectedFiles,
): Promise<SpooledArchive> => {
  const files = new Map<string, SpooledFile>();
  const links = new Map<string, string>();
  let written = 0;
  for await (const { header, content } of tarEntries(source)) {
    const name = posix.normalize(header.name);
    guard(ENTRY_BYTES);
    expected?.check(name, header.size);
    if (header.type === "file") {
      const file = await spoolFile(content, join(dir, `entry-${written++}`), guard);
      await expected?.received(name, file);
      files.set(name, file);
      continue;
    }
    if (header.type === "symlink") links.set(name, posix.join(posix.dirname(name), header.linkname));
    if (header.type === "link") links.set(name, posix.normalize(header.linkname));
  }
  for (const [name, target] of links) {
    const file = files.get(target) ?? files.get(links.get(target) ?? "");
    if (file !== undefined) files.set(name, file);
  }
  return files;
};

/** Writes a new file, and computes its digest. */
export const spoolFile = async (
  content: AsyncIterable<Uint8Array>,
  path: string,
  guard: WriteGuard,
): Promise<SpooledFile> => {
  const hash = createHash("sha256");
  let size = 0;
  const handle = await open(path, "wx", 0o600);
  try {
    for await (const chunk of content) {
      guard(chunk.byteLength);
      hash.update(chunk);
      size += chunk.byteLength;
      await handle.writeFile(chunk);
    }
  } finally {
    await handle.close();
  }
  return { path, digest: `sha256:${hash.digest("hex")}`, size };
};
