// Why tasks were created and stopped, as their events show it.

import type { Event } from "#proto/gen/control.ts";

/** Empty if a reason is unknown. */
export const reasonAttributes = ({ createReason, stopReason }: Event): Record<string, string> => ({
  createReason: createReason?.text ?? "",
  createReasonCode: createReason?.code ?? "",
  stopReason: stopReason?.text ?? "",
  stopReasonCode: stopReason?.code ?? "",
});

/** These tasks replace no other one, so their start needs no explanation. */
const FIRST_TASKS: readonly string[] = ["scale", "job_run"];

/** The reason of an event for people. `reason` of a stop is only inferred from the state, so that of the task comes first. */
export const shownReason = ({ action, reason, createReason, stopReason }: Event): string => {
  if (action === "stop" && stopReason) return stopReason.text;
  if (reason !== "") return reason;
  return action === "start" && createReason && !FIRST_TASKS.includes(createReason.code) ? createReason.text : "";
};
