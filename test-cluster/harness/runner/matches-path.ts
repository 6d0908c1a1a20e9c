// Matches paths against globs. Node.js compiles a glob for each call, which takes half a minute for all files and rules.
import { matchesGlob } from "node:path";

/** The alternatives of a glob. */
export const withoutBraces = (glob: string): string[] => {
  const [braces, alternatives] = /\{([^{}]*)\}/.exec(glob) ?? [];
  if (braces === undefined) return [glob];
  return alternatives!.split(",").flatMap((alternative) => withoutBraces(glob.replace(braces, alternative)));
};

/** By glob: the text before the first wildcard and after the last one, for each alternative. */
const fixedEnds = new Map<string, string[][]>();

const endsOf = (glob: string): string[] => {
  const parts = glob.split(/[!@+*?]\(.*\)|\/?\*\*\/?|[*?]|\[.*\]/);
  return [parts[0]!, parts.at(-1)!];
};

export const matchesPath = (path: string, glob: string): boolean => {
  if (!fixedEnds.has(glob)) fixedEnds.set(glob, withoutBraces(glob).map(endsOf));
  const isPossible = fixedEnds.get(glob)!.some(([start, end]) => path.startsWith(start!) && path.endsWith(end!));
  return isPossible && matchesGlob(path, glob);
};
