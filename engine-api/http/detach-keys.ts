import { TswarmError } from "#base/errors.ts";
import { DETACH_KEYS, parseDetachKeys } from "#specs/container/detach-keys.ts";

/** Parses the detach keys of a request. Empty: those of Docker. Throws `invalid`. */
export const detachKeysOf = (text: string): Buffer => {
  const keys = parseDetachKeys(text || DETACH_KEYS);
  if (keys !== undefined) return keys;
  throw new TswarmError("invalid", `Invalid detach keys (${text}) provided`);
};
