// What every log accepts, so that a cluster can move between them.
import { fieldError, type TswarmError } from "#base/errors.ts";

/** A larger entry would delay heartbeats and all other entries. */
export const MAX_PROPOSAL_BYTES: number = 2 << 20;

export const tooLarge = (data: Uint8Array): TswarmError =>
  fieldError(
    "invalid",
    "request",
    `it changes ${data.length} bytes of the cluster's state, at most ${MAX_PROPOSAL_BYTES} can be changed at once`,
    "Divide it into several ones, for example a stack into several stacks",
  );
