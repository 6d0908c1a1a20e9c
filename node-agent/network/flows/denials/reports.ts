// Chooses the denials that become events, and sends them to the leader.
import type { Clock } from "#base/clock.ts";
import { createBudgets } from "#base/flow-control/budgets.ts";
import type { Logger } from "#base/log.ts";
import type { Flow } from "#proto/gen/control.ts";
import type { ReportedDenial } from "#proto/gen/dispatcher.ts";
import { DENIAL_EVENTS } from "#proto/model/denials.ts";
import { flowKey } from "#proto/model/flow-sums.ts";
import { createExpiring } from "./expiring.ts";

export type ReportOptions = {
  readonly clock: Pick<Clock, "monotonic">;
  readonly logger: Logger;
  readonly report: (denial: ReportedDenial) => Promise<unknown>;
};

/** A flow that could not be reported has another chance with its next denial. */
export const createReporter = ({ clock, logger, report }: ReportOptions): ((taskId: string, flow: Flow) => void) => {
  const { repeatMs, ofTask } = DENIAL_EVENTS;
  const reported = createExpiring<true>(() => clock.monotonic(), repeatMs);
  const budgets = createBudgets(clock, (ofTask.burst - 1) * ofTask.everyMs);
  return (taskId, flow) => {
    const key = `${flowKey(flow)} ${Boolean(flow.denied)}`;
    if (reported.get(key) || budgets.waitMs(taskId) > 0) return;
    budgets.spend(taskId, ofTask.everyMs);
    reported.set(key, true);
    report({ taskId, flow }).catch((error) => {
      reported.delete(key);
      logger.debug("failed to report a denied connection", { error });
    });
  };
};
