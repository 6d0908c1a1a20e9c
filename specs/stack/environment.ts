// Finds the variables of a project as Compose does: those of the shell, and with less weight those of `.env` or of other files.

import { fieldError } from "#base/errors.ts";
import { decodeText, MAX_TEXT_FILE_BYTES } from "#base/text/decode-text.ts";
import { readDotenv } from "#specs/stack/dotenv.ts";
import type { Variables } from "#specs/stack/interpolate.ts";
import type { Findings } from "#specs/stack/reader.ts";
import type { StackText } from "#specs/stack/yaml.ts";

export type EnvSources = {
  /** They replace `.env`. An empty list turns it off. */
  readonly envFiles?: readonly StackText[] | undefined;
  /** The folder in which the search for stack files began. Its `.env` has more weight than that of the project. */
  readonly start?: string | undefined;
};

type Folder = {
  readonly env: Variables;
  readonly directory: string | undefined;
  readonly readFile: (path: string) => Buffer;
};

/** Most folders have no `.env`. In some it is a folder, for Python's packages. */
const NO_FILE: readonly (string | undefined)[] = ["ENOENT", "ENOTDIR", "EISDIR", undefined];

/** The user's environment with the variables of `.env` in the folder, which have less weight. */
export const withDotenv = ({ env, directory, readFile }: Folder, found: Findings): Variables => {
  if (directory === undefined) return env;
  const path = `${directory}/.env`;
  let bytes: Buffer;
  try {
    bytes = readFile(path);
  } catch (error) {
    if (NO_FILE.includes((error as { readonly code?: string }).code)) return env;
    throw fieldError("invalid", path, (error as Error).message, "Correct or remove it");
  }
  let content: string;
  try {
    content = decodeText(bytes);
  } catch (error) {
    const remedy = bytes.length > MAX_TEXT_FILE_BYTES ? "Make it smaller" : "Save it as UTF-8";
    throw fieldError("invalid", path, (error as Error).message, remedy);
  }
  return { ...Object.fromEntries(readDotenv(path, content, env, found)), ...env };
};

/** The user's environment with the variables of the files, which have less weight. Later files have more than earlier ones. */
export const withEnvFiles = (env: Variables, files: readonly StackText[], found: Findings): Variables => {
  const known: Record<string, string> = {};
  for (const file of files)
    for (const [name, value] of readDotenv(file.name, file.text, env, found, known)) known[name] = value;
  return { ...known, ...env };
};

/** They decide whether `.env` is read. */
const ONLY_IN_SHELL = ["COMPOSE_ENV_FILES", "COMPOSE_DISABLE_ENV_FILE"];

export const projectVariables = (sources: Folder & EnvSources, found: Findings): Variables => {
  const { env: shell, envFiles, start, directory, readFile } = sources;
  if (envFiles !== undefined) return withEnvFiles(shell, envFiles, found);
  let env = shell;
  for (const folder of new Set([start, directory])) env = withDotenv({ env, directory: folder, readFile }, found);
  const misplaced = ONLY_IN_SHELL.find((name) => env[name] && shell[name] === undefined);
  if (misplaced !== undefined)
    throw fieldError("invalid", misplaced, "it has no effect in .env", "Move it to your shell, or use --env-file");
  return env;
};

/** The file to which the user should add variables. */
export const envFileOf = ({ envFiles, directory }: EnvSources & { readonly directory?: string }): string => {
  if (envFiles !== undefined) return envFiles[0]?.name ?? "a file for --env-file";
  return directory === undefined ? ".env" : `${directory}/.env`;
};
