import { TswarmError } from "#base/errors.ts";

/**
 * Finds the object that a client means: by id, else by name, else by a unique prefix of the id. Throws `not_found` or
 * `invalid` in Docker's words.
 */
export const pickNamed = <O extends { readonly id: string }>(
  kind: string,
  ref: string,
  objects: readonly O[],
  nameOf: (object: O) => string,
): O => {
  const tests: readonly ((object: O) => boolean)[] = [
    ({ id }) => id === ref,
    (object) => nameOf(object) === ref,
    ({ id }) => ref !== "" && id.startsWith(ref),
  ];
  for (const test of tests) {
    const [found, ...others] = objects.filter(test);
    if (others.length > 0)
      throw new TswarmError("invalid", `${kind} ${ref} is ambiguous (${others.length + 1} matches found)`);
    if (found !== undefined) return found;
  }
  throw new TswarmError("not_found", `${kind} ${ref} not found`);
};
