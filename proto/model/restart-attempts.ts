// The restart policy of services. The managers apply it, and so does an agent that can't reach them.
import { type RestartAttempts, RestartCondition, type Task } from "#proto/gen/types.ts";

/**
 * The restarts of the task's slot that count for its policy. Each replacement inherits the count, so it doesn't depend on the
 * task history. It starts again at 0 when the policy's window has passed since the first counted restart.
 */
export const countedAttempts = ({ attempts, attemptsSince, spec, status }: Task, now: number): RestartAttempts => {
  const counted = status?.attempts ?? { count: attempts, since: attemptsSince };
  const windowMs = spec?.restart?.windowMs ?? 0;
  return windowMs !== 0 && counted.since <= now - windowMs ? { count: 0, since: counted.since } : counted;
};

export const withAnotherAttempt = ({ count, since }: RestartAttempts, now: number): RestartAttempts => ({
  count: count + 1,
  since: count === 0 ? now : since,
});

/** @param attempts restarts within the policy's window */
export const mayRestart = ({ spec }: Task, hasSucceeded: boolean, attempts: number): boolean => {
  const condition = spec?.restart?.condition ?? RestartCondition.RESTART_ANY;
  if (condition === RestartCondition.RESTART_NONE) return false;
  if (condition === RestartCondition.RESTART_ON_FAILURE && hasSucceeded) return false;
  const maxAttempts = spec?.restart?.maxAttempts ?? 0;
  return maxAttempts === 0 || attempts < maxAttempts;
};
