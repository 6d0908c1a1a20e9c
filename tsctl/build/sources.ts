// Finds the Dockerfile and the files of a build.
import { compressionOf } from "#base/compression.ts";
import { fieldError } from "#base/errors.ts";
import { peek } from "#base/node/peek.ts";
import { readUpTo } from "#base/read-up-to.ts";
import { MAX_TEXT_FILE_BYTES } from "#base/text/decode-text.ts";
import type { BuildStart } from "#proto/gen/node.ts";
import { decodeBuildText } from "#specs/build-text.ts";
import type { Cli } from "#tsctl/cli.ts";
import { readFileOf } from "#tsctl/flags/read-file.ts";

export type Sources = Pick<BuildStart, "dockerfile" | "dockerfileText"> & {
  /** An archive, or a folder with the path of its Dockerfile. */
  readonly context:
    | { readonly archive: AsyncIterable<Uint8Array> | Uint8Array[] }
    | { readonly folder: string; readonly dockerfile: string };
};

const TAR_HEADER_BYTES = 512;

/** Whether it begins like tar, or is compressed. */
const isArchive = (head: Buffer): boolean =>
  head.toString("latin1", 257, 262) === "ustar" || compressionOf(head) !== undefined;

const EMPTY_ARCHIVE = Buffer.alloc(1_024);

const decodeDockerfile = (bytes: Uint8Array, name: string): string => {
  if (bytes.length > MAX_TEXT_FILE_BYTES)
    throw fieldError(
      "invalid",
      name,
      `it has more than ${MAX_TEXT_FILE_BYTES >> 20} MiB`,
      "Copy large files from the context",
    );
  const text = decodeBuildText(bytes, name);
  if (text !== "") return text;
  throw fieldError("invalid", name, "the Dockerfile cannot be empty", "Begin it with FROM");
};

/** As in Docker, standard input has an archive, or a Dockerfile that needs no files. */
export const inputSources = async (cli: Cli, file: string | undefined): Promise<Sources> => {
  const { head, whole } = await peek(cli.in.bytes(), TAR_HEADER_BYTES);
  if (isArchive(head)) return { dockerfile: file ?? "", dockerfileText: "", context: { archive: whole } };
  if (file !== undefined) throw fieldError("invalid", "--file", "standard input has a Dockerfile too", "Leave it out");
  const dockerfileText = decodeDockerfile(await readUpTo(whole, MAX_TEXT_FILE_BYTES), "standard input");
  return { dockerfile: "", dockerfileText, context: { archive: [EMPTY_ARCHIVE] } };
};

/** A Dockerfile by its text or its path. Without both, it is that of the folder. `field` names it in errors. */
type Dockerfile = { readonly field: string; readonly file: string | undefined; readonly text?: string };

export const folderSources = async (cli: Cli, folder: string, { field, file, text }: Dockerfile): Promise<Sources> => {
  if (cli.archives.kindOf(folder) !== "folder")
    throw fieldError(
      "not_found",
      "folder",
      `there is no folder ${folder}`,
      "Name the folder with the files of the build",
    );
  const usual = [`${folder}/Dockerfile`, `${folder}/dockerfile`];
  const path = file ?? usual.find((name) => cli.archives.kindOf(name) !== undefined) ?? usual[0]!;
  const dockerfileText = text || decodeDockerfile(await readFileOf(cli, field, path), path);
  return { dockerfile: "", dockerfileText, context: { folder, dockerfile: path } };
};

/** Further contexts: their values for the builder, and the folders that these name. */
export type NamedContexts = {
  readonly contexts: BuildStart["contexts"];
  readonly folders: ReadonlyMap<string, string>;
};

/** @param given a folder or docker-image://IMAGE for each name */
export const namedContexts = (cli: Cli, field: string, given: Readonly<Record<string, string>>): NamedContexts => {
  const folders = new Map<string, string>();
  const sourceOf = (name: string, value: string): string => {
    if (value.startsWith("docker-image://")) return value;
    if (cli.archives.kindOf(value) !== "folder")
      throw fieldError(
        "not_found",
        field,
        `there is no folder ${value}`,
        `Write ${name}=FOLDER, or ${name}=docker-image://IMAGE`,
      );
    folders.set(`named-${name}`, value);
    return `local:named-${name}`;
  };
  const contexts = Object.fromEntries(Object.entries(given).map(([name, value]) => [name, sourceOf(name, value)]));
  return { contexts, folders };
};
