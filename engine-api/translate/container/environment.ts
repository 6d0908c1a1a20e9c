import { TswarmError } from "#base/errors.ts";

/** Returns the variables of lines like "NAME=value". Throws `invalid` for a line without a name. */
export const environment = (lines: readonly string[]): Record<string, string> =>
  Object.fromEntries(
    lines.map((line) => {
      const at = line.indexOf("=");
      if (at === 0 || line === "") throw new TswarmError("invalid", `invalid environment variable: ${line}`);
      return at < 0 ? [line, ""] : [line.slice(0, at), line.slice(at + 1)];
    }),
  );

/** Like `environment`, without lines that are only a name. Clients send those for variables that their user has not set. */
export const setVariables = (lines: readonly string[]): Record<string, string> =>
  environment(lines.filter((line) => line.includes("=") || line === ""));
