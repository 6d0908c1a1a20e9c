// Sends the changes of many node views without keeping the leader busy. Changes are collected for a few milliseconds, so
// that a burst of commits becomes one message. The messages are sent in short turns of the event loop, and the pause after
// them is so long that sending takes at most a fifth of the leader's time.
import type { Clock } from "#base/clock.ts";
import { COLLECT_MS, createCollectDelay } from "#control-plane/nodes/dispatcher/collect-delay.ts";

/** The longest time for which changes are collected while many agents get them. */
const MAX_PAUSE_MS = 500;
/**
 * Messages are encoded right after the turn of the event loop that queued them. This many bytes take some 5 ms, and the
 * smallest message takes as long as MESSAGE_BYTES.
 */
const MAX_BYTES_PER_TURN = 4 << 20;
const MESSAGE_BYTES = 32 << 10;

type Pace = {
  /** The first changes after a pause are sent at once. */
  readonly isUrgent?: boolean;
  /** Lets the pause after a round of many sessions exceed MAX_PAUSE_MS. */
  readonly pauseMsPerSession?: number;
};

/**
 * Returns a function that lets a session get a message. Until then, further calls for the same session have no effect.
 * @param send creates the message and returns its size, or undefined if there is nothing to send
 */
export const createPacedSends = <S>(
  clock: Clock,
  send: (session: S) => number | undefined,
  { isUrgent = false, pauseMsPerSession = 0 }: Pace = {},
): ((session: S) => void) => {
  const waiting = new Set<S>();
  /** A round is planned or under way. */
  let hasRound = false;
  let pauseEnds = 0;
  let maxPauseMs = MAX_PAUSE_MS;
  const urgentDelayMs = createCollectDelay(clock);

  /** @param left how many of the waiting sessions belong to this round. With those that come later, it might never end */
  const sendRound = (began: number, left: number): void => {
    let [bytes, sent] = [0, 0];
    for (const session of waiting) {
      if (sent === left) break;
      if (bytes > MAX_BYTES_PER_TURN) return void clock.after(0, () => sendRound(began, left - sent));
      waiting.delete(session);
      sent++;
      const size = send(session);
      if (size !== undefined) bytes += size + MESSAGE_BYTES;
    }
    // The last messages are encoded after this turn.
    clock.after(0, () => {
      const now = clock.monotonic();
      pauseEnds = now + 4 * (now - began);
      hasRound = false;
      if (waiting.size > 0) planRound();
    });
  };

  const planRound = (): void => {
    hasRound = true;
    const collectMs = isUrgent ? urgentDelayMs() : COLLECT_MS;
    const pauseMs = Math.min(pauseEnds - clock.monotonic(), maxPauseMs);
    clock.after(Math.max(pauseMs, collectMs), () => {
      maxPauseMs = Math.max(MAX_PAUSE_MS, pauseMsPerSession * waiting.size);
      sendRound(clock.monotonic(), waiting.size);
    });
  };

  return (session) => {
    waiting.add(session);
    if (!hasRound) planRound();
  };
};
