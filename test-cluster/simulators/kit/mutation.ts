// Mutation testing: deliberate bugs that show whether a simulator would find real ones. A mutation edits the source of
// the code under test while Node loads the module. It must therefore be installed before the module is imported, and
// needs its own process.
//
// An edit is located by the text it replaces. Formatting is ignored, and up to two identifiers may have been renamed
// since the edit was written, as long as only one place has the same structure. The new text then uses the new names.
import { readFileSync } from "node:fs";
import { registerHooks } from "node:module";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

/** Replaces `from` with `to`. `file` is relative to the project's root and must contain `from` exactly once. */
export type Edit = { readonly file: string; readonly from: string; readonly to: string };

const ROOT = join(import.meta.dirname, "../../..");

type Token = { readonly text: string; readonly at: number };

const TOKENS = /(?<skipped>\s+|\/\/[^\n]*|\/\*[\s\S]*?\*\/)|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|[#\w$]+|[\s\S]/g;
const IDENTIFIER = /^#?[A-Za-z_$][\w$]*$/;
const KEYWORDS = new Set(
  (
    "as async await break case catch const continue default delete do else export extends false finally for from function if " +
    "import in instanceof let new null of return static super switch this throw true try type typeof undefined void while yield"
  ).split(" "),
);
const MAX_RENAMED = 2;

const tokensOf = (source: string): Token[] =>
  [...source.matchAll(TOKENS)]
    .filter(({ groups }) => groups?.skipped === undefined)
    .map(({ 0: text, index }) => ({ text, at: index }));

const isName = (text: string): boolean => IDENTIFIER.test(text) && !KEYWORDS.has(text);

/** Maps old names to new ones if the tokens from `at` on have the structure of the pattern, else returns undefined. */
const renamesAt = (
  source: readonly Token[],
  at: number,
  pattern: readonly Token[],
): Map<string, string> | undefined => {
  const renames = new Map<string, string>();
  for (const [i, { text: old }] of pattern.entries()) {
    const now = source[at + i]?.text;
    if (now === undefined) return undefined;
    const known = renames.get(old);
    if (known !== undefined ? known !== now : now !== old && !(isName(old) && isName(now))) return undefined;
    renames.set(old, now);
  }
  return new Set(renames.values()).size === renames.size ? renames : undefined;
};

const countRenamed = (renames: ReadonlyMap<string, string>): number =>
  [...renames].filter(([old, now]) => old !== now).length;

/** Returns the edited source, or undefined if `from` matches nowhere or in several places. */
export const applyEdit = (source: string, { from, to }: Pick<Edit, "from" | "to">): string | undefined => {
  const tokens = tokensOf(source);
  const pattern = tokensOf(from);
  const places = tokens.flatMap((_, at) => {
    const renames = renamesAt(tokens, at, pattern);
    return renames === undefined ? [] : [{ at, renames, renamed: countRenamed(renames) }];
  });
  const exact = places.filter(({ renamed }) => renamed === 0);
  const candidates = exact.length > 0 ? exact : places.filter(({ renamed }) => renamed <= MAX_RENAMED);
  const [place] = candidates;
  if (place === undefined || candidates.length > 1) return undefined;
  const last = tokens[place.at + pattern.length - 1]!;
  const changed = to.replace(/[#\w$]+/g, (word) => place.renames.get(word) ?? word);
  return source.slice(0, tokens[place.at]!.at) + changed + source.slice(last.at + last.text.length);
};

const readSource = (file: string): string => readFileSync(join(ROOT, file), "utf8");

/** Messages for edits that no longer apply because the code has changed. They must be adapted to the new code. */
export const staleEdits = (edits: readonly Edit[]): string[] =>
  edits
    .filter((edit) => applyEdit(readSource(edit.file), edit) === undefined)
    .map(({ file, from }) => `${file} must contain this text exactly once: ${from}`);

/**
 * Applies the edits to modules that are loaded from now on. Loading a module throws if one of its edits no longer
 * applies.
 */
export const installMutations = (edits: readonly Edit[]): void => {
  registerHooks({
    load: (url, context, nextLoad) => {
      const mine = url.startsWith("file:") ? edits.filter(({ file }) => fileURLToPath(url) === join(ROOT, file)) : [];
      if (mine.length === 0) return nextLoad(url, context);
      const source = mine.reduce((text, edit) => {
        const changed = applyEdit(text, edit);
        if (changed === undefined) throw new Error(staleEdits([edit])[0]);
        return changed;
      }, readSource(mine[0]!.file));
      return { format: "module-typescript", source, shortCircuit: true };
    },
  });
};
