// Reads and applies .dockerignore files. Their patterns are those of Go's filepath.Match, with ** for any folders and ! for
// exceptions. The package @balena/dockerignore takes the brackets of app/(admin) and the pluses of c++ as regular expressions.
import { fieldError } from "#base/errors.ts";

export type IgnoreRule = {
  readonly pattern: string;
  readonly isException: boolean;
  /** The file and the line, for errors. */
  readonly place: string;
};

/** For clients of BuildKit, each pattern becomes a header. A million would take 200 MB. */
export const MAX_PATTERNS = 10_000;

const cleanPath = (path: string): string => {
  const parts: string[] = [];
  for (const part of path.split("/")) {
    if (part === ".." && parts.length > 0 && parts.at(-1) !== "..") parts.pop();
    else if (part !== "" && part !== ".") parts.push(part);
  }
  return parts.join("/") || ".";
};

/** Throws `invalid` if there are too many. The syntax is not checked, because it depends on the system that has the files. */
export const ignoreRules = (text: string, file: string): IgnoreRule[] => {
  const rules: IgnoreRule[] = [];
  for (const [i, line] of text.split(/\r\n?|\n/).entries()) {
    const written = line.trim();
    if (written === "" || line.startsWith("#")) continue;
    if (rules.length === MAX_PATTERNS)
      throw fieldError("invalid", file, `it has more than ${MAX_PATTERNS} patterns`, "Use wildcards, or list folders");
    const place = `${file}, line ${i + 1}`;
    if (written === "!") throw fieldError("invalid", place, 'illegal exclusion pattern: "!"', "Write a path after it");
    rules.push({ pattern: cleanPath(written.replace(/^!\s*/, "")), isException: written.startsWith("!"), place });
  }
  return rules;
};

export const renderRule = ({ pattern, isException }: IgnoreRule): string => (isException ? `!${pattern}` : pattern);

const TOKEN = /\*\*+\/?|\[\^?(?:\\.|[^\]\\])+\]|\\.|./gs;

const compile = ({ pattern, place }: IgnoreRule): RegExp => {
  const wrong = (remedy: string): Error => fieldError("invalid", place, `syntax error in pattern "${pattern}"`, remedy);
  const source = pattern.replace(TOKEN, (token: string, at: number) => {
    if (token.startsWith("**")) {
      const isSuffix = at === 0 && token === "**";
      return isSuffix || at + token.length === pattern.length ? ".*" : "(?:.*/)?";
    }
    if (token === "*") return "[^/]*";
    if (token === "?") return "[^/]";
    if (token === "[") throw wrong("Close the bracket, or write \\[ for the character itself");
    if (/^\\[a-z0-9]?$/i.test(token)) throw wrong("Separate folders with /");
    return token.length > 1 ? token : token.replace(/[$()+.^{|}\]]/, "\\$&");
  });
  try {
    // The contents of a folder match too.
    return new RegExp(`^${source}(?:/|$)`, "s");
  } catch {
    throw wrong("Write ranges like [a-z]");
  }
};

/** Returns a test of paths that are relative to the context. Throws `invalid` for a malformed pattern. */
export const ignoreTest = (rules: readonly IgnoreRule[]): ((path: string) => boolean) => {
  const compiled = rules.map((rule) => ({ ...rule, expression: compile(rule) }));
  return (path) => compiled.findLast(({ expression }) => expression.test(path))?.isException === false;
};

/** Returns a test for one name in a source of COPY. Throws `invalid` for a malformed pattern. */
export const nameTest = (pattern: string): ((name: string) => boolean) =>
  ignoreTest([
    { pattern: pattern.replace(/\\.|(\*)+/gs, (all, star) => star ?? all), isException: false, place: "COPY" },
  ]);

/** Whether an exception may select something in an ignored folder. Otherwise the folder need not be read. */
export const mayHaveExceptions = (rules: readonly IgnoreRule[], folder: string): boolean =>
  rules.some(({ pattern, isException }) => {
    const fixed = pattern.split(/[*?[\\]/, 1)[0]!;
    return isException && (fixed.startsWith(`${folder}/`) || folder.startsWith(fixed));
  });
