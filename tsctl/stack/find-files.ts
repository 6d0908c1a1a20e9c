// Finds the files of a project that no flag names, by the rules of Compose.
import { existsSync, statSync } from "node:fs";
import { delimiter, dirname, join, resolve } from "node:path";
import { fieldError } from "#base/errors.ts";
import type { Variables } from "#specs/stack/interpolate.ts";

const NAMES = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
const OVERRIDES = [
  "compose.override.yml",
  "compose.override.yaml",
  "docker-compose.override.yml",
  "docker-compose.override.yaml",
];

const firstIn = (folder: string, names: readonly string[]): string[] =>
  names
    .map((name) => join(folder, name))
    .filter(existsSync)
    .slice(0, 1);

/** The absolute paths of the files in COMPOSE_FILE, or else in the nearest folder that has one. Throws `not_found`. */
export const findStackFiles = (start: string, env: Variables): string[] => {
  if (env.COMPOSE_FILE)
    return env.COMPOSE_FILE.split(env.COMPOSE_PATH_SEPARATOR || delimiter).map((path) => resolve(path));
  for (let folder = start; ; folder = dirname(folder)) {
    const found = firstIn(folder, NAMES);
    if (found.length > 0) return [...found, ...firstIn(folder, OVERRIDES)];
    if (folder === dirname(folder)) break;
  }
  const reason = `neither ${start} nor a folder above it has one of ${NAMES.join(", ")}`;
  throw fieldError("not_found", "--compose-file", reason, "Name the stack file with -c");
};

/** The files that replace `.env`, by the user's environment. Undefined if `.env` applies. */
export const findEnvFiles = (env: Variables): string[] | undefined => {
  const named = (env.COMPOSE_ENV_FILES ?? "").split(",").flatMap((path) => path.trim() || []);
  if (named.length > 0) return named;
  const disabled = env.COMPOSE_DISABLE_ENV_FILE ?? "false";
  if (/^(1|t|true)$/i.test(disabled)) return [];
  if (/^(0|f|false)$/i.test(disabled)) return undefined;
  throw fieldError("invalid", "COMPOSE_DISABLE_ENV_FILE", `it is "${disabled}"`, "Write true or false");
};

/** In a mistyped folder, all relative mounts would become empty volumes. */
export const existingFolder = (path: string): string => {
  if (existsSync(path) && statSync(path).isDirectory()) return resolve(path);
  throw fieldError("not_found", "--project-directory", `there is no folder "${path}"`, "Correct the path");
};
