// Reads files with variables: `.env`, whose variables replace those in stack files, and the files of `env_file`.
// Reference: Compose, "Syntax for environment files". The flag --env-file has Docker's simpler format
// (specs/env-file.ts).
import { ownValue } from "#base/own-value.ts";
import { interpolate, type Variables } from "#specs/stack/interpolate.ts";

/**
 * A value in quotes may have several lines, such as a private key. Other values can't end in a space, so that a long run of
 * spaces is not searched again from each of them.
 */
const ASSIGNMENT =
  /^[^\S\n]*(?:export[^\S\n]+)?([A-Za-z_][\w.-]*)[^\S\n]*[=:][^\S\n]*(?:'([^']*)'|"((?:[^"\\]|\\[\s\S])*)"|((?:.*?\S)??))[^\S\n]*(?:[^\S\n]#.*)?$/gm;
const ESCAPES: Readonly<Record<string, string>> = { n: "\n", r: "\r", t: "\t", $: "$$" };

const withoutEscapes = (quoted: string): string =>
  quoted.replace(/\\(["\\$nrt])/g, (_, char: string) => ESCAPES[char] ?? char);

/**
 * Replaces variables. A dollar that starts none, or only a name that is not set, stays as it is: it is probably part of a
 * password.
 */
const expand = (written: string, variables: Variables): string => {
  const isVariable = (name: string): boolean => ownValue(variables, name) !== undefined;
  const escaped = written.replace(/\$\$|\$(?!\{)(\w*)/g, (found, name?: string) =>
    name === undefined || isVariable(name) ? found : `$${found}`,
  );
  let isLiteral = false;
  const fail = (): void => {
    isLiteral = true;
  };
  const expanded = interpolate(escaped, variables, { fail, unset: () => undefined });
  return isLiteral ? written : expanded;
};

/**
 * Returns the variables of the file, and its other lines. Values may refer to earlier variables and to those of `env`,
 * which have more weight.
 */
export const readDotenv = (content: string, env: Variables): { readonly values: Variables; readonly rest: string } => {
  const values: Record<string, string> = {};
  const known = { ...env };
  const lines = content.replaceAll("\r\n", "\n");
  const read = (all: string, name: string, literal?: string, quoted?: string, plain = ""): string => {
    const written = quoted === undefined ? plain : withoutEscapes(quoted);
    values[name] = literal ?? expand(written, known);
    if (!Object.hasOwn(env, name)) known[name] = values[name];
    return all.replace(/./g, "");
  };
  return { rest: lines.replace(ASSIGNMENT, read), values };
};

/** Adds the variables of the file to `env`, which has more weight. */
export const parseDotenv = (content: string, env: Variables): Variables => ({
  ...readDotenv(content, env).values,
  ...env,
});
