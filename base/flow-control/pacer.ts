// Decides when a stream sends its next message: once a second, when that second of the clock ends. An urgent message is sent
// ahead of time and replaces that one. So the average stays at one message a second. Pure.

/** How often a sender looks for something urgent. */
export const CHECK_MS = 250;
/** Timers can be a little early. `untilNextMultiple` allows the same. */
const EARLY_TIMER_MS = CHECK_MS / 10;

/** Returns a function that tells whether another second has begun since its previous call, or since `start`. Times are in ms. */
export const watchSeconds = (start: number): ((now: number) => boolean) => {
  const secondOf = (time: number): number => Math.floor((time + EARLY_TIMER_MS) / 1_000);
  let last = secondOf(start);
  return (now) => {
    const before = last;
    last = secondOf(now);
    return last !== before;
  };
};

export type Pacer = {
  /** Notes that the next message is urgent. */
  hurry(): void;
  /** Whether to send a message now. Call it every `CHECK_MS`. */
  isDue(isNewSecond: boolean): boolean;
};

export const createPacer = (): Pacer => {
  let isUrgent = false;
  /** The message of the current second has been sent already. */
  let isAhead = false;
  return {
    hurry() {
      isUrgent = true;
    },
    isDue(isNewSecond) {
      const isRegular = isNewSecond && !isAhead;
      if (isNewSecond) isAhead = false;
      if (!isRegular && (isAhead || !isUrgent)) return false;
      isAhead = !isRegular;
      isUrgent = false;
      return true;
    },
  };
};
