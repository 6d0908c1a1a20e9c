// Docker has variables in a list of "NAME=value".
import { TswarmError } from "#base/errors.ts";
import { splitPair } from "#specs/quantities.ts";

/**
 * Leaves out lines that are only a name. Clients send those for variables that their user has not set. Throws `invalid` for a
 * line without a name.
 */
export const setVariables = (lines: readonly string[]): Record<string, string> => {
  const wrong = lines.find((line) => line === "" || line.startsWith("="));
  if (wrong !== undefined) throw new TswarmError("invalid", `invalid environment variable: ${wrong}`);
  return Object.fromEntries(lines.filter((line) => line.includes("=")).map(splitPair));
};

export const envToDocker = (env: Readonly<Record<string, string>>): string[] =>
  Object.entries(env).map(([name, value]) => `${name}=${value}`);
