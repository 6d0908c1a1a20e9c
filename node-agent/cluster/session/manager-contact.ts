// Finds out whether the managers answer. An open session says little: a lost connection is only noticed after two heartbeat
// periods.
import type { Clock } from "#base/clock.ts";
import type { Session } from "#node-agent/cluster/session/session.ts";
import type { TaskStatusUpdate } from "#proto/gen/dispatcher.ts";

/** Longer than the election of a leader. */
export const ANSWER_MS = 3_000;
/** After its start the agent must connect first, and its own manager must read its log. */
export const FIRST_ANSWER_MS = 10_000;

export type ManagerContact = {
  /** Sends a status, and resolves with whether the managers have confirmed it in time. Never rejects. */
  answer(update: TaskStatusUpdate): Promise<boolean>;
  /** Must be called when the leader has accepted a session. */
  accepted(): void;
  readonly isOnlyManager: () => boolean;
};

export type ManagerContactOptions = {
  readonly clock: Clock;
  readonly session: () => Pick<Session, "confirm"> | undefined;
  readonly isOnlyManager: () => boolean;
};

export const createManagerContact = ({ clock, session, isOnlyManager }: ManagerContactOptions): ManagerContact => {
  const waiting = new Set<(hasAnswered: boolean) => void>();
  let firstAnswerBy = clock.monotonic() + FIRST_ANSWER_MS;
  /** The last question got no answer, so later ones don't wait. */
  let areAway = false;

  return {
    isOnlyManager,
    accepted() {
      areAway = false;
      firstAnswerBy = 0;
      for (const settle of waiting) settle(true);
    },
    answer(update) {
      if (areAway) return Promise.resolve(false);
      return new Promise((resolve) => {
        const settle = (hasAnswered: boolean): void => {
          cancel();
          waiting.delete(settle);
          areAway = !hasAnswered;
          resolve(hasAnswered);
        };
        const cancel = clock.after(Math.max(ANSWER_MS, firstAnswerBy - clock.monotonic()), () => settle(false));
        waiting.add(settle);
        // A late confirmation shows that they are back.
        session()?.confirm(update, () => settle(true));
      });
    },
  };
};
