// The errors of a deployment advise changes of its file, which a rollback does not have.

import { fieldError, TswarmError } from "#base/errors.ts";
import type { Steps } from "#base/steps.ts";

function* succeeds(steps: () => Steps<unknown>): Steps<boolean> {
  try {
    yield* steps();
    return true;
  } catch (error) {
    if (error instanceof TswarmError) return false;
    throw error;
  }
}

/**
 * Runs a rollback. If only a service of a later release is in its way, for example with a port, the error says so.
 * @param withPrune tries it with --prune, in a transaction that is never committed
 */
export function* advisingPrune<T>(rollback: Steps<T>, withPrune: (() => Steps<unknown>) | undefined): Steps<T> {
  try {
    return yield* rollback;
  } catch (error) {
    if (!(error instanceof TswarmError) || error.issues.length === 0 || !withPrune || !(yield* succeeds(withPrune)))
      throw error;
    const reason = error.issues.map((issue) => issue.reason).join("; ");
    throw fieldError(
      error.code,
      "rollback",
      reason,
      "To remove the services that were added since, add --prune",
      error,
    );
  }
}
