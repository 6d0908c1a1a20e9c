// Clients filter containers and images by patterns. Some patterns take JavaScript's regular expressions years, and the agent
// could do nothing else meanwhile. Docker's own are never slow.
import { fieldError } from "#base/errors.ts";
import { limitTime } from "#base/node/limit-time.ts";

const LIMIT_MS = 500;

/** Returns the result of `work`, which must not be asynchronous. Interrupts it and throws `invalid` if it takes too long. */
export const limitFilter = <T>(work: () => T, limitMs = LIMIT_MS): T =>
  limitTime(work, limitMs, (cause) =>
    fieldError("invalid", "filters", "a pattern takes too long", "Write a simpler one", cause),
  );
