// Docker's restart policies of standalone containers. For the tasks of services, see local-restart.ts.
import { RestartCondition, type RestartPolicy } from "#proto/gen/types.ts";

const FIRST_DELAY_MS = 100;
const LONGEST_DELAY_MS = 60_000;
/** The delays begin again with the first one after a container has run this long. */
const STEADY_MS = 10_000;

/** Whether a container that has ended on its own starts again. @param restarts how often it did so already */
export const isRestarted = (policy: RestartPolicy | undefined, exitCode: number, restarts: number): boolean => {
  switch (policy?.condition) {
    case RestartCondition.RESTART_ANY:
    case RestartCondition.RESTART_UNLESS_STOPPED:
      return true;
    case RestartCondition.RESTART_ON_FAILURE:
      return exitCode !== 0 && (policy.maxAttempts === 0 || restarts < policy.maxAttempts);
    default:
      return false;
  }
};

/** The delay before the next start in ms. @param lastMs the delay before the last one, 0 if there was none */
export const restartDelay = (lastMs: number, ranMs: number): number =>
  lastMs === 0 || ranMs >= STEADY_MS ? FIRST_DELAY_MS : Math.min(2 * lastMs, LONGEST_DELAY_MS);
