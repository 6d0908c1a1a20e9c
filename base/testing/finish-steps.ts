import type { Steps } from "#base/steps.ts";

/** Runs all remaining steps at once. */
export const finish = <T>(steps: Steps<T>): T => {
  for (;;) {
    const step = steps.next();
    if (step.done) return step.value;
  }
};
