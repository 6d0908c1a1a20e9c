// Downloads the files of a build from a URL, whichever protocol the client speaks.

import { compressionOf } from "#base/compression.ts";
import { fieldError } from "#base/errors.ts";
import { peek } from "#base/node/peek.ts";
import { BLOCK, paddingFor, tarEnd, tarHeader } from "#base/node/tar/write-header.ts";
import { readUpTo } from "#base/read-up-to.ts";
import { download } from "#engine-api/http/download.ts";

/** A Dockerfile at a URL is kept in memory. */
const MAX_DOCKERFILE_BYTES = 4 << 20;

/** Yields an archive with only this Dockerfile. */
async function* archiveOf(dockerfile: AsyncIterable<Uint8Array>, name: string): AsyncGenerator<Uint8Array> {
  const text = await readUpTo(dockerfile, MAX_DOCKERFILE_BYTES);
  const size = text.length;
  if (size > MAX_DOCKERFILE_BYTES)
    throw fieldError("invalid", "remote", "it is too large for a Dockerfile", "Check the URL");
  const header = tarHeader({ type: "file", name, size, mode: 0o600, uid: 0, gid: 0, mtime: new Date(0) });
  yield* [header, text, paddingFor(size), tarEnd()];
}

/**
 * Downloads the files of a build, which are an archive or a Dockerfile. Returns an archive. Throws `unsupported` for Git repositories.
 * @param dockerfile the path at which the build expects it
 */
export const remoteFiles = async (
  url: string,
  dockerfile: string,
  signal: AbortSignal,
): Promise<AsyncIterable<Uint8Array>> => {
  if (!/^https?:\/\//.test(url) || /\.git(?:#|$)/.test(url))
    throw fieldError("unsupported", "remote", `${url} is not the URL of an archive`, "Clone it, and build the folder");
  const { head, whole } = await peek(await download("remote", url, signal, () => "invalid"), BLOCK);
  // The header of a tar archive has zeros, and text has none.
  const isArchive = compressionOf(head) !== undefined || head.subarray(0, BLOCK).includes(0);
  return isArchive ? whole : archiveOf(whole, dockerfile || "Dockerfile");
};
