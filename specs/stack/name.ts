// The name of a stack: that of the command, of the environment, of the file, or of the folder.

import { fieldError } from "#base/errors.ts";
import type { Budget } from "#specs/stack/budget.ts";
import type { Variables } from "#specs/stack/interpolate.ts";
import type { StackText } from "#specs/stack/load.ts";
import { text, type Value, valueAt } from "#specs/stack/reader.ts";
import { replaceVariables } from "#specs/stack/variables.ts";
import { parseYaml } from "#specs/stack/yaml.ts";

export type Naming = {
  /** The prefix of the names of its objects. If it is empty, the `name` in the file is used, or that of the folder. */
  readonly name: string;
  /** Refuses files without a name, instead of using that of the folder. */
  readonly needsName?: boolean;
  /** The absolute path of the folder to which relative paths refer. The file `.env` in it is read too. */
  readonly directory?: string;
};

const NAME = /^[a-zA-Z0-9][a-zA-Z0-9_-]*$/;

/** The name of the folder, without characters that are not allowed in names. As in Compose. */
const folderName = (directory = ""): string =>
  (directory.split("/").at(-1) ?? "").toLowerCase().replace(/[^a-z0-9_-]|^[_-]+/g, "");

const pick = (written: string, { name, needsName = false, directory }: Naming): string =>
  name || written || (needsName ? "" : folderName(directory));

/** The variable COMPOSE_PROJECT_NAME has less weight than the command, and more than the file. */
export const namingWith = (naming: Naming, env: Variables): Naming => ({
  ...naming,
  name: naming.name || (env.COMPOSE_PROJECT_NAME ?? ""),
});

/** @param root the merged files */
export const stackName = (root: Value, naming: Naming): string => {
  const stack = naming.name || pick(text(valueAt(root, "name")), naming);
  // The name may lack variables, which are reported together later.
  if (NAME.test(stack) || root.found.unset.size > 0) return stack;
  if (stack === "")
    throw fieldError("invalid", "name", "the stack has no name", 'Add it to the command, or as "name:" to the file');
  const remedy = 'Use letters, digits, "-" and "_", beginning with a letter or digit';
  throw fieldError("invalid", "name", `"${stack}" is not a valid name for a stack`, remedy);
};

/** The `name` of the last file that has one. */
const nameIn = (files: readonly StackText[], env: Variables, budget: Budget): string => {
  for (const root of files.flatMap((file) => parseYaml(file, budget)).toReversed()) {
    const written = root.kind === "mapping" ? root.entries.get("name")?.node : undefined;
    const node = written && replaceVariables(written, env);
    if (node?.kind === "text" && node.text !== "") return node.text;
  }
  return "";
};

/**
 * Adds the variable COMPOSE_PROJECT_NAME with the name of the stack. It is needed before the files are merged, because it
 * can be anywhere in them.
 */
export const withStackName = (
  env: Variables,
  files: readonly StackText[],
  naming: Naming,
  budget: Budget,
): Variables => {
  const name = pick(naming.name === "" ? nameIn(files, env, budget) : "", naming);
  return name === "" ? env : { ...env, COMPOSE_PROJECT_NAME: name };
};
