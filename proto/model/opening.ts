// The refusal of a change that removes whole restrictions.
import { fieldError, firstOf, TswarmError } from "#base/errors.ts";
import { argsOf, coded } from "./reasons.ts";

/** What a message calls its cause. */
export type Change = "command" | "removal" | "update" | "deployment" | "rollback";

const ADD_FLAG = "If you mean that, add --allow-opening";

/** Policies are often in a second file, which is easy to forget. */
const FOR_FILES = `To keep a restriction, write it into the file, or deploy with -c for each file. ${ADD_FLAG}`;

export const REMOVE_OTHER_FIRST = "First remove or restrict the route that would take over";

const REMEDIES: Partial<Record<Change, string>> = {
  deployment: FOR_FILES,
  removal: `${REMOVE_OTHER_FIRST}, see \`tsctl route ls\`. ${ADD_FLAG}`,
};

export const isOpeningRefusal = (error: unknown): boolean =>
  error instanceof TswarmError && argsOf(error.info, "opening") !== undefined;

export const restrictionList = (restrictions: readonly string[]): string => firstOf(restrictions, "more").join(", ");

/** @param restrictions such as "allow_from of db" */
export const openingRefusal = (
  change: Change,
  restrictions: readonly string[],
  remedy: string = REMEDIES[change] ?? ADD_FLAG,
): TswarmError =>
  fieldError(
    "conflict",
    "restrictions",
    coded("opening", { change, restrictions: restrictionList(restrictions) }),
    remedy,
  );
