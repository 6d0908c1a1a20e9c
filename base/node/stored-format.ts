// The format version of what tswarm stores. The agent's data folder and its run folder each have one version for all
// their files, in the file `format`. tsctl's configuration has it in a field. Data without a version is format 1 or 2.
//
// Raise the version with every change that an earlier build would misread or take for damage, and record a sample of it
// (test-cluster/release/upgrade). A build refuses later formats before it touches anything. The agent migrates the files of earlier
// ones (node-agent/migrations).
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fieldError } from "#base/errors.ts";
import { writeFileDurably } from "#base/node/files.ts";

export const STORED_FORMAT = 3;

/** Throws `unsupported` if a later build has written the file or folder at `path`. */
export const requireKnownFormat = (path: string, format = 0): void => {
  if (format <= STORED_FORMAT) return;
  throw fieldError(
    "unsupported",
    path,
    `it has format ${format}, and this version of tswarm reads formats up to ${STORED_FORMAT}. Nothing was changed`,
    "Install the version that wrote it, or a later one",
  );
};

/** The number at the start of the file. 0 if it is missing, or blank as after a power failure. */
const readFormat = (file: string): number => {
  const text = existsSync(file) ? readFileSync(file, "latin1") : "";
  if (/^[\0\s]*$/.test(text)) return 0;
  if (/^\d/.test(text)) return Number.parseInt(text, 10);
  throw fieldError(
    "invalid",
    file,
    "it does not begin with the number of a format. Nothing was changed",
    "If no later version of tswarm has used this folder, delete the file",
  );
};

/** Marks the folders as having this build's format. If one has a later format, throws `unsupported` and changes none. */
export const claimFolders = (folders: readonly string[]): void => {
  const found = folders.map((folder) => ({ folder, format: readFormat(join(folder, "format")) }));
  for (const { folder, format } of found) requireKnownFormat(folder, format);
  for (const { folder } of found.filter(({ format }) => format !== STORED_FORMAT))
    try {
      writeFileDurably(join(folder, "format"), `${STORED_FORMAT}\n`);
    } catch (error) {
      // The agent must start on such a disk, so that users can remove containers.
      if (!["ENOSPC", "EDQUOT", "EROFS"].includes((error as NodeJS.ErrnoException).code ?? "")) throw error;
    }
};
