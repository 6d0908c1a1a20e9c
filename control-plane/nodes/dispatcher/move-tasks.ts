// The call with which a node that shuts down has its tasks moved to other nodes.
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import { createCallLimit } from "#control-plane/nodes/identity/call-limit.ts";
import { beginEvacuation, isEvacuating } from "#control-plane/orchestrator/balance/evacuation.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { MoveTasksRequest, MoveTasksResponse } from "#proto/gen/dispatcher.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

/**
 * Returns the handler of Dispatcher.MoveTasks.
 * @param viewsApplied resolves when the nodes know the present state. The caller may be the only manager.
 */
export const createMoveTasks = (replicated: ReplicatedState, clock: Clock, viewsApplied: () => Promise<unknown>) => {
  const { state } = replicated;
  const admit = createCallLimit(clock);
  /** Ends the call that a node has made before, so that it can't pile up watchers. */
  const waiting = new Map<string, () => void>();

  const untilMoved = async (nodeId: string, signal: AbortSignal): Promise<void> => {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const cancel = (): void => reject(new TswarmError("cancelled", "the call was cancelled or repeated"));
    waiting.get(nodeId)?.();
    waiting.set(nodeId, cancel);
    signal.addEventListener("abort", cancel, { once: true });
    const check = (): void => {
      if (!isEvacuating(state, nodeId)) resolve();
    };
    const unwatch = state.watch(check);
    check();
    if (signal.aborted) cancel();
    try {
      await promise;
    } finally {
      unwatch();
      if (waiting.get(nodeId) === cancel) waiting.delete(nodeId);
    }
  };

  return async (
    request: MoveTasksRequest,
    context: Pick<RpcContext, "peer" | "signal">,
  ): Promise<MoveTasksResponse> => {
    await admit(request, context);
    const { nodeId } = context.peer!;
    await replicated.write((tx, ctx) => beginEvacuation(tx, nodeId, ctx.now), { isDivisible: true });
    await untilMoved(nodeId, context.signal);
    await viewsApplied();
    return {};
  };
};
