// The call with which agents write the records of their volumes.
import type { Clock } from "#base/clock.ts";
import { createCallLimit } from "#control-plane/nodes/identity/call-limit.ts";
import { recordVolumes } from "#control-plane/operations/volumes/record-volumes.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { DispatcherDefinition } from "#proto/gen/dispatcher.ts";
import type { Handlers } from "#proto/rpc/server.ts";

export const createRecordVolumes = (
  replicated: Pick<ReplicatedState, "write">,
  clock: Clock,
): Handlers<DispatcherDefinition>["recordVolumes"] => {
  const admit = createCallLimit(clock);
  return async (request, context) => {
    await admit(request, context);
    return (await replicated.write((tx) => recordVolumes(tx, context.peer!.nodeId, request))).value;
  };
};
