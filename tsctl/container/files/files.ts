// Calls the API for the files of containers.
import { callFiles, type FilesAnswer, type FilesOwner, type FilesRequest, isMissingFile } from "#client/archives.ts";
import type { FileInfo } from "#proto/gen/control.ts";
import type { Cli } from "#tsctl/cli.ts";

/** Returns the first answer. */
export const askFiles = async (
  cli: Cli,
  owner: FilesOwner,
  request: FilesRequest,
  archive?: AsyncIterable<Uint8Array>,
): Promise<FilesAnswer | undefined> => {
  let answer: FilesAnswer | undefined;
  for await (const output of callFiles(await cli.control(), owner, request, archive)) answer ??= output;
  return answer;
};

/** Describes a file of a container. Undefined if there is none. */
export const statFile = async (cli: Cli, ref: string, path: string): Promise<FileInfo | undefined> => {
  try {
    const answer = await askFiles(cli, ref, { $case: "stat", value: path });
    return answer?.$case === "info" ? answer.value : undefined;
  } catch (error) {
    if (isMissingFile(error)) return undefined;
    throw error;
  }
};
