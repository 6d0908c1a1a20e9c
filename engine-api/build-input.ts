// What the node's builder gets from the Engine API, whichever protocol the client speaks.
import { fieldError } from "#base/errors.ts";
import type { BuildImageRequest, BuildStart } from "#proto/gen/node.ts";

const PIECE = 256 << 10;

/** Downloads the files of a build. Throws `unsupported` for Git repositories. */
export const remoteFiles = async (url: string, signal: AbortSignal): Promise<AsyncIterable<Uint8Array>> => {
  if (!/^https?:\/\//.test(url) || /\.git(?:#|$)/.test(url))
    throw fieldError("unsupported", "remote", `${url} is not the URL of an archive`, "Clone it, and build the folder");
  const response = await fetch(url, { signal });
  if (response.ok && response.body) return response.body;
  throw fieldError("invalid", "remote", `${url} answered ${response.status}`, "Check the URL");
};

/** The messages that begin a build. @param files an archive */
export async function* buildRequests(
  start: BuildStart,
  files: AsyncIterable<Uint8Array>,
): AsyncGenerator<BuildImageRequest> {
  yield { input: { $case: "start", value: start } };
  for await (const chunk of files)
    for (let at = 0; at < chunk.length; at += PIECE)
      yield { input: { $case: "data", value: Buffer.from(chunk.subarray(at, at + PIECE)) } };
}
