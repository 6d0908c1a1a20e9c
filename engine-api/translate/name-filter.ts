import { attempt } from "#base/attempt.ts";
/** Docker's filters for names are regular expressions. One that is not valid only matches the same text. */
export const matchesPattern = (name: string, pattern: string): boolean =>
  attempt(() => name === pattern || new RegExp(pattern).test(name)) ?? false;

/** The objects whose name matches one of the patterns, or all if there are none. Call it through `limitFilter`. */
export const filterByName = <T>(
  objects: readonly T[],
  patterns: readonly string[] | undefined,
  nameOf: (object: T) => string,
): T[] =>
  objects.filter((object) => !patterns?.length || patterns.some((pattern) => matchesPattern(nameOf(object), pattern)));
