import type { Control } from "#client/connection.ts";
import { repeatChanges } from "#client/repeat-changes.ts";
import { untilLeaderAnswers } from "#client/retry.ts";
import { ControlDefinition } from "#proto/gen/control.ts";
import type { RpcOptions } from "#proto/rpc/client.ts";
import { isRead } from "#proto/rpc/lost-connection.ts";

type Unary = (request: unknown, options?: RpcOptions) => Promise<unknown>;

/** Returns a client whose unary calls survive an election, like those of tsctl. Docker's clients repeat nothing. */
export const retryingControl = (control: Control): Control => {
  const retrying: Record<string, Unary> = {};
  for (const [name, method] of Object.entries(ControlDefinition.methods)) {
    if (method.requestStream || method.responseStream) continue;
    const call = control[name as keyof Control] as Unary;
    retrying[name] = (request, options) =>
      untilLeaderAnswers(
        () => call(request, options),
        () => isRead(method, request),
      );
  }
  return repeatChanges({ ...control, ...retrying });
};
