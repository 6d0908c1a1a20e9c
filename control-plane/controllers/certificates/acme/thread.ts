// The functions of requests.ts for the leader. They run in a thread, so their library neither blocks the event loop while it
// is loaded, nor occupies memory between orders. They throw AttemptError.
import { createThread } from "#base/node/thread.ts";
import { AttemptError } from "#control-plane/controllers/certificates/failure.ts";
import type { Outcome } from "./http.ts";
import type * as Requests from "./requests.ts";

const { bind } = createThread<typeof Requests>(
  import.meta.resolve("#control-plane/controllers/certificates/acme/worker.ts"),
  "ACME",
);

const throwing =
  <Args extends unknown[], T>(call: (...args: Args) => Promise<Outcome<T>>) =>
  async (...args: Args): Promise<T> => {
    const outcome = await call(...args);
    if ("failure" in outcome) throw new AttemptError(outcome.failure);
    return outcome.value;
  };

export const registerAccount = throwing(bind("registerAccount"));
export const createOrder = throwing(bind("createOrder"));
export const readOrder = throwing(bind("readOrder"));
export const requestValidation = throwing(bind("requestValidation"));
export const finalizeOrder = throwing(bind("finalizeOrder"));
