// What the routes of the cluster's objects have in common.
import { fieldError, TswarmError } from "#base/errors.ts";
import { integerOf } from "#engine-api/http/query.ts";
import { coded } from "#proto/model/reasons.ts";

/** Clients look for this text to repeat an update. */
const OUT_OF_SEQUENCE = "rpc error: code = Unknown desc = update out of sequence";

/** Runs `work`. If the named object is missing or has changed meanwhile, the error has Docker's words. */
export const withObject = async <T>(kind: string, ref: string, work: () => Promise<T>): Promise<T> => {
  try {
    return await work();
  } catch (thrown) {
    const error = TswarmError.from(thrown);
    const isMissing = error.code === "not_found" && error.issues[0]?.field === kind;
    if (isMissing) throw new TswarmError("not_found", `${kind} ${ref} not found`);
    if (error.code === "stale_version") throw new TswarmError("stale_version", OUT_OF_SEQUENCE, { cause: error });
    throw error;
  }
};

/** The version on which an update is based. Throws `invalid` if it is absent. */
export const versionOf = (kind: string, query: URLSearchParams): number => {
  const version = integerOf(query, "version");
  if (version !== undefined) return version;
  throw fieldError("invalid", "version", coded("no_version", { kind }), "Read it first, and send its version");
};
