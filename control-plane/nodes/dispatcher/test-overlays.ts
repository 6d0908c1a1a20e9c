// The call with which a node that has joined learns whether firewalls drop its overlays. A worker can't ask the doctor.
import type { Clock } from "#base/clock.ts";
import { fieldError } from "#base/errors.ts";
import { createBudgets } from "#base/flow-control/budgets.ts";
import { askNodes, type Question } from "#control-plane/nodes/dispatcher/ask-nodes.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import type { ReadTx, State } from "#control-plane/state/types.ts";
import { DoctorResponse } from "#proto/gen/control.ts";
import { dropsOverlays } from "#proto/model/closed-overlays.ts";
import { isReady } from "#proto/model/node.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

/** Each call occupies the networking of all managers. */
const COST_MS = 60_000;
const BURST = 3;

/**
 * Returns the handler of Dispatcher.TestOverlays. It asks the caller and the managers, among which is the cluster's first node.
 * The other workers were tested when they joined.
 * @param caughtUp resolves with true when that node knows the present members
 */
export const createTestOverlays = (
  state: ReadTx & Pick<State, "watch">,
  broker: Pick<Broker, "follow" | "ask">,
  clock: Clock,
  caughtUp: (nodeId: string) => Promise<boolean>,
) => {
  const budgets = createBudgets(clock, (BURST - 1) * COST_MS);
  return async function* (_: unknown, { peer, signal }: RpcContext): AsyncGenerator<DoctorResponse> {
    const { nodeId } = peer!;
    if (!(await caughtUp(nodeId))) throw fieldError("unavailable", "node", `${nodeId} has no view yet`, "Try again");
    if (budgets.waitMs(nodeId) > 0)
      throw fieldError("conflict", "node", `${nodeId} has asked for too many tests`, "Try again in a minute");
    budgets.spend(nodeId, COST_MS);
    const managers = state.managers().filter((node) => isReady(node) && node.id !== nodeId);
    await Promise.all(managers.map(({ id }) => caughtUp(id)));
    const question: Question<DoctorResponse> = {
      nodes: [nodeId, ...managers.map(({ id }) => id)],
      watch: false,
      withNewNodes: false,
      requestFor: (node) => ({ $case: "doctor", value: { node, repair: false, watch: false, overlays: true } }),
      toAnswer(frame) {
        if (frame?.$case !== "doctor") return undefined;
        return DoctorResponse.fromPartial({ findings: frame.value.findings.filter(dropsOverlays).slice(0, 1) });
      },
      toFailure: (error) => DoctorResponse.fromPartial({ error }),
    };
    yield* askNodes(state, broker, question, signal);
  };
};
