// The call with which a node has a denied or audited connection recorded as an event.
import type { Clock } from "#base/clock.ts";
import { fieldError } from "#base/errors.ts";
import { createBudgets } from "#base/flow-control/budgets.ts";
import { recordDenial } from "#control-plane/operations/policy/denials.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { ReportDenialResponse, ReportedDenial } from "#proto/gen/dispatcher.ts";
import { DENIAL_EVENTS } from "#proto/model/denials.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

/** Returns the handler of Dispatcher.ReportDenial. Each event is an entry of the log, which a node must not fill. */
export const createReportDenial = (replicated: ReplicatedState, clock: Clock) => {
  const { burst, everyMs } = DENIAL_EVENTS.ofNode;
  const budgets = createBudgets(clock, (burst - 1) * everyMs);
  return async (
    { taskId, flow }: ReportedDenial,
    { peer }: Pick<RpcContext, "peer">,
  ): Promise<ReportDenialResponse> => {
    const { nodeId } = peer!;
    if (budgets.waitMs(nodeId) > 0)
      throw fieldError("unavailable", "node", `${nodeId} has reported too many denials`, "Try again in some seconds");
    budgets.spend(nodeId, everyMs);
    if (flow !== undefined) await replicated.write((tx) => recordDenial(tx, nodeId, taskId, flow));
    return {};
  };
};
