import type { Problem } from "#base/errors.ts";

export const MOST_VARIABLE_BYTES = 32_768;

/** Reads a secret with lines NAME=VALUE. A problem never quotes its text. Its reason completes "the secret …". */
export const readVariables = (data: Buffer): Map<string, string> | Problem => {
  if (data.length > MOST_VARIABLE_BYTES)
    return { reason: `has ${data.length} bytes`, remedy: `Use at most ${MOST_VARIABLE_BYTES}` };
  const variables = new Map<string, string>();
  // `trim` also removes a byte order mark.
  const lines = data
    .toString()
    .split(/\r\n?|\n/)
    .map((line) => line.trim());
  for (const [i, line] of lines.entries()) {
    if (line === "" || line.startsWith("#")) continue;
    const [, name, value] = /^(?:export\s+)?([a-z_]\w*)\s*=([^\0]*)$/i.exec(line) ?? [];
    if (name === undefined)
      return { reason: `has no NAME=VALUE in line ${i + 1}`, remedy: "Write one variable in each line, in UTF-8" };
    if (variables.has(name)) return { reason: `repeats a name in line ${i + 1}`, remedy: "Keep one of the lines" };
    variables.set(name, value!.trim().replace(/^(["'])(.*)\1$/, "$2"));
  }
  return variables;
};
