import { count } from "#diagnosis/records/text.ts";
import { RolloutPhase, type ServiceRollout } from "#proto/gen/control.ts";

/** The rollout as `service wait --stopped` sees it. It arrives only when the leader says that no task is stopping. */
export const untilStopped = (rollout: ServiceRollout): ServiceRollout => {
  const { phase, stopping } = rollout;
  if (phase !== RolloutPhase.ROLLOUT_ARRIVED || stopping === 0) return rollout;
  const slots = stopping ?? 0;
  const error = `${count(slots, "former task has", "former tasks have")} not stopped yet`;
  return { ...rollout, phase: RolloutPhase.ROLLOUT_WORKING, reasons: [{ error, slots }] };
};
