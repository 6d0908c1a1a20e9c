// The client's side of a build's contexts: lists the folders that the builder asks for, and sends the files that it wants.
import { inPieces } from "#client/archives.ts";
import type { BuildImageRequest, BuildImageResponse, FileEntry, FolderRequest } from "#proto/gen/node.ts";

export type Folder = {
  readonly entries: readonly FileEntry[];
  /** Yields exactly the bytes of these entries. It is called once. */
  read(indexes: readonly number[]): AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
};

export type OpenFolder = (request: FolderRequest) => Folder | Promise<Folder>;

/** With the longest paths and links, they still fit into a message. */
const ENTRIES_AT_ONCE = 400;

/**
 * Returns a function for the builder's messages. It does not wait, because other messages go on meanwhile.
 * @param send resolves when there is room for more
 */
export const serveFolders = (
  open: OpenFolder,
  send: (input: BuildImageRequest["input"]) => Promise<void>,
  fail: (error: unknown) => void,
): ((output: BuildImageResponse["output"]) => void) => {
  let folder: Folder;
  const serve = async (output: BuildImageResponse["output"]): Promise<void> => {
    if (output?.$case === "wanted")
      for await (const { data } of inPieces(folder.read(output.value.indexes)))
        await send({ $case: "data", value: data });
    if (output?.$case !== "folder") return;
    folder = await open(output.value);
    for (let at = 0, isLast = false; !isLast; at += ENTRIES_AT_ONCE) {
      isLast = at + ENTRIES_AT_ONCE >= folder.entries.length;
      await send({ $case: "files", value: { entries: folder.entries.slice(at, at + ENTRIES_AT_ONCE), isLast } });
    }
  };
  return (output) => void serve(output).catch(fail);
};
