// Replaces variables in the values of a stack file: $NAME, ${NAME}, ${NAME:-default}, ${NAME-default},
// ${NAME:?message}, ${NAME?message}, ${NAME:+other}, ${NAME+other}. $$ is a literal dollar, and so is one that starts
// no variable. Reference: Compose Specification, 12-interpolation.

import type { Problem } from "#base/errors.ts";
import { ownValue } from "#base/own-value.ts";
import { MAX_TEXT_FILE_BYTES } from "#base/text/decode-text.ts";

export type Variables = Readonly<Record<string, string | undefined>>;

const NAME = /^[A-Za-z_][A-Za-z0-9_]*/;
const DOLLAR_REMEDY = 'Write "$$" for a literal dollar';

/** Each level is parsed again for every level around it, so deep nesting would take too long. */
export const MAX_NESTING = 20;

/**
 * The index of the brace that closes the one before `from`. A default may have pairs of braces, as JSON does. If they are
 * no pairs, Compose takes the last one. Less than `from` if there is none.
 */
const closing = (text: string, from: number): number => {
  let depth = 1;
  for (let i = from; i < text.length; i++) {
    if (text[i] === "{") depth++;
    else if (text[i] === "}" && --depth === 0) return i;
  }
  return text.lastIndexOf("}");
};

export type Unset = Problem & { readonly name: string };

export const notSet = (name: string): Unset => ({
  name,
  reason: `variable ${name} is not set`,
  remedy: `Set it, or write \${${name}:-} if it may be empty. If it is a variable of a shell in the container, write $$${name}`,
});

export type Report = {
  /** Called for each problem. */
  readonly fail: (reason: string, remedy: string) => void;
  /** Called for each variable that lacks a value and has no default. */
  readonly unset: (variable: Unset) => void;
};

/** Whether the text contains a dollar that starts neither a variable nor `$$`. */
const hasLoneDollar = (text: string): boolean => /\$(?![A-Za-z_{])/.test(text.replaceAll("$$", ""));

/**
 * The default of a variable. If it contains a dollar that can't start a variable, such as the hash of a password, it is
 * used unchanged. Docker never replaces variables in defaults.
 */
const defaultOf = (text: string, variables: Variables, report: Report, depth: number): string =>
  hasLoneDollar(text) ? text : interpolate(text, variables, report, depth);

const substitute = (expression: string, variables: Variables, report: Report, depth: number): string => {
  const name = NAME.exec(expression)?.[0];
  const operator = name === undefined ? undefined : /^(:?[-?+])?/.exec(expression.slice(name.length))?.[0];
  const rest = expression.slice((name ?? "").length + (operator ?? "").length);
  if (name === undefined || (operator === "" && rest !== "")) {
    report.fail(`"\${${expression}}" is not a variable`, DOLLAR_REMEDY);
    return "";
  }
  const value = ownValue(variables, name);
  const present = value !== undefined && !(operator?.startsWith(":") && value === "");
  switch (operator?.at(-1)) {
    case "-":
      return present ? value : defaultOf(rest, variables, report, depth);
    case "+":
      return present ? interpolate(rest, variables, report, depth) : "";
    case "?":
      if (!present)
        report.unset({ name, reason: `variable ${name} is required${rest && `: ${rest}`}`, remedy: `Set ${name}` });
      return value ?? "";
    default:
      if (value === undefined) report.unset(notSet(name));
      return value ?? "";
  }
};

/** Replaces all variables in a value. The result is only valid if nothing was reported. */
export const interpolate = (text: string, variables: Variables, report: Report, depth = 0): string => {
  const refuse = (reason: string, remedy: string): string => {
    report.fail(reason, remedy);
    return "";
  };
  const start = /\$(?:[${]|[A-Za-z_]\w*)/g;
  let out = "";
  let done = 0;
  for (let match = start.exec(text); match !== null; match = start.exec(text)) {
    out += text.slice(done, match.index);
    if (match[0] === "$$") out += "$";
    else if (match[0] !== "${") out += substitute(match[0].slice(1), variables, report, depth);
    else {
      if (depth >= MAX_NESTING)
        return refuse(`variables are nested more than ${MAX_NESTING} deep`, "Use fewer nested defaults");
      const end = closing(text, start.lastIndex);
      if (end < start.lastIndex) return refuse(`"${text.slice(match.index)}" has no closing brace`, DOLLAR_REMEDY);
      out += substitute(text.slice(start.lastIndex, end), variables, report, depth + 1);
      start.lastIndex = end + 1;
    }
    done = start.lastIndex;
    if (out.length > MAX_TEXT_FILE_BYTES)
      return refuse(`the value has more than ${MAX_TEXT_FILE_BYTES} characters with its variables`, "Use shorter ones");
  }
  return out + text.slice(done);
};
