import { fieldError } from "#base/errors.ts";
import { count } from "#diagnosis/records/text.ts";
import { RolloutPhase, type ServiceRollout } from "#proto/gen/control.ts";

/** The rollout as `service wait --stopped` sees it. Throws TswarmError `unsupported` with a leader of an earlier version. */
export const untilStopped = (rollout: ServiceRollout): ServiceRollout => {
  const { phase, stopping } = rollout;
  if (phase !== RolloutPhase.ROLLOUT_ARRIVED || stopping === 0) return rollout;
  if (stopping === undefined)
    throw fieldError("unsupported", "--stopped", "the leader has an earlier version", "Upgrade the managers");
  const error = `${count(stopping, "former task has", "former tasks have")} not stopped yet`;
  return { ...rollout, phase: RolloutPhase.ROLLOUT_WORKING, reasons: [{ error, slots: stopping }] };
};
