import { type ErrorCode, TswarmError } from "#base/errors.ts";
import type { Cli } from "#tsctl/cli.ts";
import { withFlagNames } from "#tsctl/flags/field-names.ts";
import { renderError } from "#tsctl/output/errors.ts";

/** Errors that concern only one object. Others, such as a lost connection, would occur for the next object too. */
const OBJECT_ERRORS: ReadonlySet<ErrorCode> = new Set(["invalid", "not_found", "conflict"]);

export const isObjectError = (error: unknown): error is TswarmError =>
  error instanceof TswarmError && OBJECT_ERRORS.has(error.code);

/**
 * Calls `act` for each name. As in Docker, an error of one object does not prevent the others from being processed.
 * Errors are printed to stderr at the end, and the exit code is 1.
 * @param command such as "service scale"; errors name its flags instead of fields of the API
 */
export const forEachName = async (
  cli: Cli,
  names: readonly string[],
  act: (name: string) => Promise<void>,
  command = "",
): Promise<void> => {
  const refused: TswarmError[] = [];
  try {
    for (const name of names)
      await act(name).catch((error) => {
        if (!isObjectError(error)) throw error;
        refused.push(error);
      });
  } finally {
    for (const error of refused) cli.err.write(renderError(withFlagNames(error, command)));
    if (refused.length > 0) cli.exit(1);
  }
};

/** Like `forEachName`, and prints the name of each object that was changed or removed, as Docker does. */
export const changeEach = (
  cli: Cli,
  names: readonly string[],
  change: (name: string) => Promise<unknown>,
  command = "",
): Promise<void> =>
  forEachName(
    cli,
    names,
    async (name) => {
      await change(name);
      cli.out.write(`${name}\n`);
    },
    command,
  );

/** Gets the object of each name. Errors are handled as in `forEachName`. Throws if no object was found. */
export const findEach = async <T>(
  cli: Cli,
  names: readonly string[],
  get: (name: string) => Promise<T>,
): Promise<T[]> => {
  const found: T[] = [];
  if (names.length === 1) return [await get(names[0]!)];
  await forEachName(cli, names, async (name) => {
    found.push(await get(name));
  });
  if (found.length === 0) throw new TswarmError("not_found", "none of these objects was found");
  return found;
};
