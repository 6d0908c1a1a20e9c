// Replaces the variables in a word of a Dockerfile, and removes its quotes and escapes ("Environment replacement" in the Dockerfile
// reference).
import { fieldError, type TswarmError } from "#base/errors.ts";

export type LookUp = (name: string) => string | undefined;

/** Thirty variables that each contain the former one twice would fill the memory. */
const MAX_LENGTH = 4 << 20;
const MAX_DEPTH = 50;

const NAME = /\d+|[@*#?$!-]|[\p{L}\p{Nd}_]*/uy;
const OPERATOR = /:?[-+?]|##?|%%?|\/\/?/y;

/** Converts a pattern with * and ? to a regular expression. */
const sourceOf = (pattern: string, star: string): string =>
  pattern.replace(/\\(.)|./gs, (character, escaped?: string) => {
    if (character === "*") return star;
    return character === "?" ? "." : (escaped ?? character).replace(/[$()*+.?[\\\]^{|}]/, "\\$&");
  });

/** Removes the shortest or longest match at the beginning or the end. */
const TRIMS: Readonly<Record<string, (pattern: string) => string>> = {
  "#": (pattern) => `^${sourceOf(pattern, ".*?")}(.*)$`,
  "##": (pattern) => `^${sourceOf(pattern, ".*")}(.*)$`,
  "%": (pattern) => `^(.*)${sourceOf(pattern, ".*")}$`,
  "%%": (pattern) => `^(.*?)${sourceOf(pattern, ".*")}$`,
};

class Expansion {
  #at = 0;
  #depth = 0;
  readonly #text: string;
  readonly #lookUp: LookUp;
  readonly #escape: string;
  readonly #hasQuotes: boolean;

  constructor(text: string, lookUp: LookUp, escapeCharacter: string, hasQuotes: boolean) {
    this.#text = text;
    this.#lookUp = lookUp;
    this.#escape = escapeCharacter;
    this.#hasQuotes = hasQuotes;
  }

  #wrong(reason: string, remedy = "Correct the Dockerfile"): TswarmError {
    return fieldError("invalid", "dockerfile", `failed to process "${this.#text.slice(0, 200)}": ${reason}`, remedy);
  }

  #take(pattern: RegExp): string {
    pattern.lastIndex = this.#at;
    const found = pattern.exec(this.#text)?.[0] ?? "";
    this.#at += found.length;
    return found;
  }

  /** Reads up to the character `end`, or "" for all. @param keepsEscapes for patterns */
  until(end: string, keepsEscapes = false): string {
    if (++this.#depth > MAX_DEPTH) throw this.#wrong("it is nested too deeply");
    const isQuoted = end === '"';
    let result = "";
    for (let next = this.#text.charAt(this.#at++); next !== end; next = this.#text.charAt(this.#at++)) {
      if (next === "") throw this.#wrong(`the closing ${end} is missing`);
      if (next === "$") result += this.#variable();
      else if (next === this.#escape) result += this.#escaped(isQuoted, keepsEscapes);
      else if (isQuoted || !this.#hasQuotes) result += next;
      else if (next === "'") result += this.#singleQuoted();
      else result += next === '"' ? this.until('"', keepsEscapes) : next;
      if (result.length > MAX_LENGTH) throw this.#wrong(`it has more than ${MAX_LENGTH} characters`, "Write less");
    }
    this.#depth--;
    return result;
  }

  #escaped(isQuoted: boolean, keepsEscapes: boolean): string {
    const next = this.#text.charAt(this.#at);
    if (isQuoted && !['"', "$", this.#escape].includes(next)) return this.#escape;
    this.#at += next.length;
    return keepsEscapes ? `\\${next}` : next;
  }

  #singleQuoted(): string {
    const quoted = this.#take(/[^']*'/y);
    if (quoted === "") throw this.#wrong("the closing ' is missing");
    return quoted.slice(0, -1);
  }

  #variable(): string {
    const hasBraces = this.#take(/\{/y) !== "";
    const name = this.#take(NAME);
    const value = this.#lookUp(name);
    if (!hasBraces) return name === "" ? "$" : (value ?? "");
    if (name === "") throw this.#wrong("bad substitution", "Write the name of a variable after ${");
    if (this.#take(/\}/y) !== "") return value ?? "";
    const operator = this.#take(OPERATOR);
    if (operator === "") throw this.#wrong(`unsupported modifier after \${${name}`, "Use }, -, +, ?, #, % or /");
    if (operator.startsWith("/")) return this.#replaced(value ?? "", operator === "//");
    const trim = TRIMS[operator];
    const word = this.until("}", trim !== undefined);
    if (trim !== undefined) return new RegExp(trim(word), "s").exec(value ?? "")?.[1] ?? value ?? "";
    const isMissing = value === undefined || (value === "" && operator.startsWith(":"));
    if (operator.endsWith("+")) return isMissing ? "" : word;
    if (!isMissing) return value;
    if (operator.endsWith("-")) return word;
    const reason = word || `is not allowed to be ${value === undefined ? "unset" : "empty"}`;
    throw this.#wrong(`${name}: ${reason}`, `Pass --build-arg ${name}=VALUE`);
  }

  #replaced(value: string, isGlobal: boolean): string {
    const pattern = new RegExp(sourceOf(this.until("/", true), ".*"), isGlobal ? "gs" : "s");
    const replacement = this.until("}");
    let [count, end] = [0, -1];
    return value.replace(pattern, (found: string, at: number) => {
      if (++count * replacement.length > MAX_LENGTH) throw this.#wrong("the result is too long", "Write less");
      // As in Go, an empty match directly after another one does not count.
      const counts = found !== "" || at !== end;
      end = at + found.length;
      return counts ? replacement : "";
    });
  }
}

/** Throws `invalid` if the word is malformed, or if a required variable is missing. */
export const expandWord = (word: string, lookUp: LookUp, escapeCharacter = "\\"): string =>
  new Expansion(word, lookUp, escapeCharacter, true).until("");

/** The same for a here-document, in which quotes have no meaning. */
export const expandDocument = (text: string, lookUp: LookUp): string =>
  new Expansion(text, lookUp, "\\", false).until("");
