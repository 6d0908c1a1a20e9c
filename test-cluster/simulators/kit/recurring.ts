// Actions that recur at random times until `end` is called.
import type { Random } from "#base/random.ts";
import { exponential, fork } from "#test-cluster/simulators/kit/draw.ts";
import type { VirtualTime } from "#test-cluster/simulators/kit/virtual-time.ts";

export type Recurring = {
  /** Calls `act` with its own random generator, `meanMs` apart on average. A mean of 0 disables the action. */
  every(meanMs: number, act: (random: Random) => void): void;
  end(): void;
};

export const recurring = (time: VirtualTime, seeds: Random): Recurring => {
  let over = false;
  return {
    every: (meanMs, act) => {
      // Fork even if the action is disabled, so that switching it off does not change the draws of the others.
      const random = fork(seeds);
      if (meanMs === 0) return;
      const again = () => {
        time.after(exponential(random, meanMs), time.world, () => {
          if (over) return;
          act(random);
          again();
        });
      };
      again();
    },
    end: () => {
      over = true;
    },
  };
};
