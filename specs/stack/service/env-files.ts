// Reads the files of `env_file` and `label_file`, which have the same format. Their values have less weight than those of
// `environment` and `labels`.

import { TswarmError } from "#base/errors.ts";
import { ownValue } from "#base/own-value.ts";
import { decodeText } from "#base/text/decode-text.ts";
import { parseEnvFile } from "#specs/container/env-file.ts";
import { splitPair } from "#specs/quantities.ts";
import type { StackScope } from "#specs/settings/setting.ts";
import { readDotenv } from "#specs/stack/dotenv.ts";
import type { Variables } from "#specs/stack/interpolate.ts";
import { ENV_FILE } from "#specs/stack/keys.ts";
import { addIssue, fields, flag, isNothing, oneOf, text, textOrItems, type Value } from "#specs/stack/reader.ts";

type Pair = readonly [name: string, value: string];

/** A name without a value takes it from the user's environment, if it has one there. */
const readRaw = (at: Value, path: string, content: string, env: Variables): Pair[] => {
  const lines = parseEnvFile(path, content);
  at.found.budget.spend("values", lines.length, path);
  return lines.flatMap((line): Pair[] => {
    const [name, written] = splitPair(line);
    const given = line.includes("=") ? written : ownValue(env, name);
    return given === undefined ? [] : [[name, given]];
  });
};

const readVariables = (at: Value, scope: StackScope, earlier: Variables): Iterable<Pair> => {
  const isMapping = at.node.kind === "mapping";
  const { path, required, format } = isMapping ? fields(at, ENV_FILE) : { path: at };
  const name = text(path);
  let content: string;
  try {
    content = decodeText(scope.readFile(name));
  } catch (error) {
    const isOptional = !isNothing(required) && !flag(required);
    const isMissing = (error as { readonly code?: string }).code === "ENOENT";
    if (!isOptional || !isMissing)
      addIssue(
        at,
        `can't read "${name}": ${(error as Error).message}`,
        `${isMissing ? "Create" : "Correct"} it, or leave it out`,
      );
    return [];
  }
  try {
    const isRaw = oneOf(format, { raw: true }, false);
    return isRaw ? readRaw(at, name, content, scope.env) : readDotenv(name, content, scope.env, at.found, earlier);
  } catch (error) {
    const [issue] = TswarmError.from(error).issues;
    addIssue(at, `${issue?.field}: ${issue?.reason}`, issue?.remedy ?? "Correct it");
    return [];
  }
};

/** The variables of all files. A file may use those of the files before it. */
export const envFiles = (value: Value | undefined, scope: StackScope): Record<string, string> => {
  const variables: Record<string, string> = Object.create(null);
  for (const at of textOrItems(value))
    for (const [name, given] of readVariables(at, scope, variables)) variables[name] = given;
  return variables;
};
