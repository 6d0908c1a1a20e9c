// Calls the API for the files of containers.
import { TswarmError } from "#base/errors.ts";
import type { FileInfo, FilesInput, FilesOutput, FilesStart } from "#proto/gen/control.ts";
import type { Cli } from "#tsctl/cli.ts";

/** Archives are sent in pieces of this many bytes, because both sides hold whole gRPC messages in memory. */
const PIECE = 256 << 10;

type Output = NonNullable<FilesOutput["output"]>;

async function* inputs(start: FilesStart, archive?: AsyncIterable<Uint8Array>): AsyncGenerator<FilesInput> {
  yield { input: { $case: "start", value: start } };
  for await (const chunk of archive ?? [])
    for (let at = 0; at < chunk.length; at += PIECE)
      yield { input: { $case: "data", value: Buffer.from(chunk.subarray(at, at + PIECE)) } };
}

/** A container, or a volume. */
export type FilesOwner = string | { readonly volume: string; readonly node: string };

/** Yields the answers to a request about the files of a container or volume. */
export async function* callFiles(
  cli: Cli,
  owner: FilesOwner,
  request: NonNullable<FilesStart["request"]>,
  archive?: AsyncIterable<Uint8Array>,
): AsyncGenerator<Output> {
  const place = typeof owner === "string" ? { ref: owner, volume: "", node: "" } : { ref: "", ...owner };
  const outputs = (await cli.control()).files(inputs({ ...place, request }, archive));
  for await (const { output } of outputs) if (output) yield output;
}

/** Returns the first answer. */
export const askFiles = async (
  cli: Cli,
  owner: FilesOwner,
  request: NonNullable<FilesStart["request"]>,
  archive?: AsyncIterable<Uint8Array>,
): Promise<Output | undefined> => {
  let answer: Output | undefined;
  for await (const output of callFiles(cli, owner, request, archive)) answer ??= output;
  return answer;
};

/** Describes a file of a container. Undefined if there is none. */
export const statFile = async (cli: Cli, ref: string, path: string): Promise<FileInfo | undefined> => {
  try {
    const answer = await askFiles(cli, ref, { $case: "stat", value: path });
    return answer?.$case === "info" ? answer.value : undefined;
  } catch (error) {
    const isMissing = error instanceof TswarmError && error.code === "not_found" && error.issues[0]?.field === "path";
    if (isMissing) return undefined;
    throw error;
  }
};

/** Yields the archives in these answers. */
export async function* archiveOf(outputs: AsyncIterable<Output>): AsyncGenerator<Uint8Array> {
  for await (const output of outputs) if (output.$case === "data") yield output.value;
}
