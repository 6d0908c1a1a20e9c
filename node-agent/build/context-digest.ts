// Digests of files in a build's context. The cache of buildah 1.28 does not look at the files of `RUN --mount`, and would repeat
// the old result after they have changed. So their digest becomes a part of the instruction.
import { createHash, type Hash } from "node:crypto";
import { createReadStream } from "node:fs";
import { lstat, readdir, readlink, realpath } from "node:fs/promises";
import { join } from "node:path";

const SLASH = Buffer.from("/");

/** Follows no links. Names are bytes, because they need not be UTF-8. */
const addTree = async (hash: Hash, path: Buffer, signal: AbortSignal): Promise<void> => {
  signal.throwIfAborted();
  const stat = await lstat(path);
  hash.update(`\0${stat.mode} ${stat.isFile() ? stat.size : 0}\0`);
  if (stat.isFile()) for await (const data of createReadStream(path, { signal })) hash.update(data);
  if (stat.isSymbolicLink()) hash.update(await readlink(path, "buffer"));
  if (stat.isDirectory())
    for (const name of (await readdir(path, "buffer")).sort(Buffer.compare))
      await addTree(hash.update(name), Buffer.concat([path, SLASH, name]), signal);
  hash.update("\0");
};

/**
 * Returns the digest of each file or folder, with names, modes and contents, but without times. A path that does not exist or has
 * a link gets the digest of the whole context.
 */
export const contextDigests = async (
  context: string,
  paths: readonly string[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, string>> => {
  const root = await realpath(context);
  const [ofPlace, ofPath] = [new Map<string, string>(), new Map<string, string>()];
  for (const path of paths) {
    const wanted = join(root, join("/", path, "."));
    const place = (await realpath(wanted).catch(() => "")) === wanted ? wanted : root;
    if (!ofPlace.has(place)) {
      const hash = createHash("sha256");
      await addTree(hash, Buffer.from(place), signal);
      ofPlace.set(place, hash.digest("hex"));
    }
    ofPath.set(path, ofPlace.get(place)!);
  }
  return ofPath;
};
