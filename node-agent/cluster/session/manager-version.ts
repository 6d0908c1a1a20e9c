// Keeps this node out of a cluster whose managers are older than the previous release. They don't tell their version, but they
// lack the method RecordCopies.
import type { Client } from "@grpc/grpc-js";
import { TswarmError } from "#base/errors.ts";
import { DispatcherDefinition, RecordCopiesRequest } from "#proto/gen/dispatcher.ts";
import { createClient } from "#proto/rpc/client.ts";
import { OUTDATED_REMEDY } from "#proto/versions.ts";

/** Rejects with `unsupported` if the manager is too old. */
export type ManagerCheck = (channel: Client, signal: AbortSignal) => Promise<void>;

/** The check costs a call for each attempt until a leader has answered it. */
export const createManagerCheck = (): ManagerCheck => {
  let hasPassed = false;
  return async (channel, signal) => {
    if (hasPassed) return;
    try {
      await createClient(DispatcherDefinition, channel).recordCopies(RecordCopiesRequest.create(), { signal });
      hasPassed = true;
    } catch (error) {
      // The session meets any other error too, and deals with it.
      if (TswarmError.from(error).code !== "unsupported") return;
      throw new TswarmError("unsupported", `the manager runs a release that is too old. ${OUTDATED_REMEDY}.`);
    }
  };
};
