// Reads files with variables: `.env`, whose variables replace those in stack files, and the files of `env_file`.
// Reference: Compose, "Syntax for environment files". The flag --env-file of containers has Docker's simpler format
// (specs/container/env-file.ts).
import { fieldError } from "#base/errors.ts";
import { ownValue } from "#base/own-value.ts";
import { interpolate, type Report, type Variables } from "#specs/stack/interpolate.ts";
import type { Findings } from "#specs/stack/reader.ts";

/** The beginning of a statement, up to its value. Before `=`, a name may also have the signs that are usual in labels. */
const HEAD = /^\s*(?:export\s+)?(?:([\p{L}\p{N}_.[\]-]+)\s*([=:]|$)|([\p{L}\p{N}_.[\]/@:+*-]+)\s*=)\s*/u;
const BLANK = /^\s*(#|$)/;
const ESCAPES: Readonly<Record<string, string>> = { n: "\n", r: "\r", t: "\t", $: "$$" };

const withoutEscapes = (quoted: string): string =>
  quoted.replace(/\\(["\\$nrt])/g, (_, char: string) => ESCAPES[char] ?? char);

/**
 * Replaces variables. A dollar that starts none, or only a name that is not set, stays as it is: it is probably part of a
 * password.
 */
const expand = (written: string, lookUp: (name: string) => string | undefined, report: Report): string => {
  if (!written.includes("$")) return written;
  const used: Record<string, string | undefined> = Object.create(null);
  const escaped = written.replace(/\$\$|\$(\{?)(\w*)/g, (found, brace: string, name?: string) => {
    if (name === undefined) return found;
    used[name] = lookUp(name);
    return brace !== "" || used[name] !== undefined ? found : `$${found}`;
  });
  return interpolate(escaped, used, report);
};

/** The index of the quote that closes the one at `start`, or -1. A value may have several lines, such as a private key. */
const closingQuote = (text: string, start: number): number => {
  for (let i = start + 1; i < text.length; i += text[i] === "\\" ? 2 : 1) if (text[i] === text[start]) return i;
  return -1;
};

type Statement = {
  /** Such as ".env, line 3". */
  readonly place: string;
  readonly name: string;
  /** Without quotes and escapes. Undefined for a name alone. */
  readonly value?: string;
  readonly isLiteral?: boolean;
};

/** Errors don't quote the line, because it may be part of a secret. */
function* statementsOf(path: string, content: string): Generator<Statement> {
  const text = `${content.replace(/\r\n?/g, "\n")}\n`;
  for (let start = 0, end = 0, number = 1; start < text.length; start = end + 1, number++) {
    end = text.indexOf("\n", start);
    const line = text.slice(start, end);
    if (BLANK.test(line)) continue;
    const place = `${path}, line ${number}`;
    const [head, usualName, separator, name = usualName] = HEAD.exec(line) ?? [];
    if (head === undefined || name === undefined || name === "__proto__")
      throw fieldError(
        "invalid",
        place,
        "it has no valid name",
        "Write NAME=value without whitespace in NAME, or # before a comment",
      );
    const quote = line[head.length];
    if (separator === "") yield { place, name };
    else if (quote !== '"' && quote !== "'")
      yield { place, name, value: line.slice(head.length).split(/\s#/, 1)[0]!.trimEnd() };
    else {
      const close = closingQuote(text, start + head.length);
      const remedy = `Put the whole value in quotes, and write \\${quote} for a quote within it`;
      if (close < 0) throw fieldError("invalid", place, `the quote of ${name} is not closed`, remedy);
      const quoted = text.slice(start + head.length + 1, close);
      number += quoted.split("\n").length - 1;
      end = text.indexOf("\n", close);
      if (!BLANK.test(text.slice(close + 1, end)))
        throw fieldError("invalid", place, `text follows the closing quote of ${name} in line ${number}`, remedy);
      const isLiteral = quote === "'";
      yield { place, name, isLiteral, value: isLiteral ? quoted.replaceAll("\\'", "'") : withoutEscapes(quoted) };
    }
  }
}

/**
 * Returns the variables of a file. Throws `invalid` with the first malformed line. Values may refer to the variables of
 * `env`, of earlier lines and of `earlier` files, in this order. A name alone has its value in `env`.
 */
export const readDotenv = (
  path: string,
  content: string,
  env: Variables,
  { budget, unset }: Pick<Findings, "budget" | "unset">,
  earlier: Variables = {},
): ReadonlyMap<string, string> => {
  const values = new Map<string, string>();
  const lookUp = (name: string): string | undefined =>
    ownValue(env, name) ?? values.get(name) ?? ownValue(earlier, name);
  for (const { place, name, value: written, isLiteral } of statementsOf(path, content)) {
    const report: Report = {
      fail: (reason, remedy) => {
        throw fieldError("invalid", place, reason, remedy);
      },
      unset: ({ name: missing, ...problem }) => unset.getOrInsert(missing, { field: place, ...problem }),
    };
    const value =
      written === undefined || isLiteral ? (written ?? ownValue(env, name)) : expand(written, lookUp, report);
    budget.spend("values", 1, place);
    budget.spend("characters", name.length + (value?.length ?? 0), place);
    if (value !== undefined) values.set(name, value);
  }
  return values;
};
