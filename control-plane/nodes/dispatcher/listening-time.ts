// The time in which the leader could hear its agents. Only that time counts as the silence of a node. It stands still while
// the leader's process is stalled, and while agents wait for the leader, which is then overloaded or can't commit.
import type { Clock } from "#base/clock.ts";

/** The leader looks this often in a heartbeat period whether it still runs. */
const LOOKS_PER_PERIOD = 10;
/** A stall or a wait is ordinary up to this share of a period, and up to `ORDINARY_MS`. */
const ORDINARY_PERIODS = 0.25;
const ORDINARY_MS = 1_000;
/** When agents have been waiting for so many periods without a break, the time goes on. Lost hosts must be replaced some day. */
const MOST_WAITING_PERIODS = 24;

export type ListeningOptions = {
  readonly clock: Clock;
  /** The cluster's current heartbeat period. */
  periodMs(): number;
  /** Since when the agent that has waited longest has been waiting for the leader, by the monotonic clock. */
  waitingSince(): number | undefined;
};

export class ListeningTime {
  readonly #options: ListeningOptions;
  #deafMs = 0;
  /** `#deafMs` covers everything up to this time of the monotonic clock. */
  #deafUntil: number;
  /** The last time at which this process was seen running. */
  #seenAt: number;
  /** The first and the last time of a series of long waits, which are less than a period apart. */
  #busySince = Number.NEGATIVE_INFINITY;
  #busyUntil = Number.NEGATIVE_INFINITY;
  #timer: { readonly delayMs: number; readonly cancel: () => void } | undefined;

  constructor(options: ListeningOptions) {
    this.#options = options;
    this.#seenAt = options.clock.monotonic();
    this.#deafUntil = this.#seenAt;
  }

  /** In ms. It goes back a little when a wait turns out to be long. Stalls are only noticed while an alarm is set. */
  now(): number {
    const { clock, periodMs, waitingSince } = this.#options;
    const now = clock.monotonic();
    const ordinaryMs = Math.min(ORDINARY_MS, ORDINARY_PERIODS * periodMs());
    const waitBegan = waitingSince() ?? now;
    const isLongWait = now - waitBegan > ordinaryMs;
    if (isLongWait && waitBegan - this.#busyUntil >= periodMs()) this.#busySince = now;
    if (isLongWait) this.#busyUntil = now;
    const isBusy = isLongWait && now - this.#busySince < MOST_WAITING_PERIODS * periodMs();
    let deafSince = isBusy ? waitBegan : now;
    if (this.#timer && now - this.#seenAt > this.#timer.delayMs + ordinaryMs)
      deafSince = Math.min(deafSince, this.#seenAt);
    if (deafSince < now) {
      this.#deafMs += now - Math.max(deafSince, this.#deafUntil);
      this.#deafUntil = now;
    }
    this.#seenAt = now;
    return now - this.#deafMs;
  }

  /** Calls `callback` when `now()` has reached `at`. Replaces the former alarm. */
  setAlarm(at: number, callback: () => void): void {
    const leftMs = at - this.now();
    const lookMs = this.#options.periodMs() / LOOKS_PER_PERIOD;
    const isDeaf = this.#deafUntil === this.#seenAt;
    const delayMs = isDeaf ? lookMs : Math.min(lookMs, leftMs);
    this.clearAlarm();
    const cancel = this.#options.clock.after(Math.max(1, delayMs), () => {
      if (this.now() < at) return this.setAlarm(at, callback);
      this.#timer = undefined;
      callback();
    });
    this.#timer = { delayMs, cancel };
  }

  clearAlarm(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}
