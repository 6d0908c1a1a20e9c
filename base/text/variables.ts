import type { Problem } from "#base/errors.ts";
import { decodeLoosely } from "#base/text/decode-text.ts";

export const MOST_VARIABLE_BYTES = 32_768;

const ASSIGNMENT = /^(?:export\s+)?([a-z_]\w*)\s*=([^\0]*)$/i;

const linesOf = (data: Buffer): string[] =>
  decodeLoosely(data)
    .split(/[\r\n]/)
    .map((line) => line.trim());

/** Reads a secret with lines NAME=VALUE. A problem never quotes its text. Its reason completes "the secret …". */
export const readVariables = (data: Buffer): Map<string, string> | Problem => {
  if (data.length > MOST_VARIABLE_BYTES)
    return { reason: `has ${data.length} bytes`, remedy: `Use at most ${MOST_VARIABLE_BYTES}` };
  const variables = new Map<string, string>();
  for (const [i, line] of linesOf(data).entries()) {
    if (line === "" || line.startsWith("#")) continue;
    const [, name, value] = ASSIGNMENT.exec(line) ?? [];
    if (name === undefined)
      return { reason: `has no NAME=VALUE in line ${i + 1}`, remedy: "Write one variable in each line, in UTF-8" };
    if (variables.has(name)) return { reason: `repeats a name in line ${i + 1}`, remedy: "Keep one of the lines" };
    variables.set(name, value!.trim().replace(/^(["'])(.*)\1$/, "$2"));
  }
  return variables;
};

/** @param written all text after the equals sign */
const surpriseIn = (written: string): string | undefined => {
  const value = written.trim();
  if (value.includes("\uFFFD")) return "replacements for characters that are not in UTF-8";
  if (/\p{Cf}|[^\S \t]/u.test(value)) return "an invisible character, such as a no-break space";
  if (/^[“”„‘’]/.test(value)) return "typographic quotes";
  if (!/^["']/.test(value)) return /\s#/.test(written) ? "what looks like a comment" : undefined;
  const closing = value.indexOf(value[0]!, 1);
  if (closing < 0) return "a quote that is not closed";
  return closing < value.length - 1 ? "quotes and the text after its closing quote" : undefined;
};

/**
 * Names the lines whose values have more than their author may think, without quoting them. They can't be read in another way,
 * because repositories have been created with such passwords.
 */
export const variableDoubts = (data: Buffer): string[] =>
  linesOf(data).flatMap((line, i) => {
    const surprise = surpriseIn(ASSIGNMENT.exec(line)?.[2] ?? "");
    return surprise === undefined ? [] : `the value in line ${i + 1} includes ${surprise}`;
  });
