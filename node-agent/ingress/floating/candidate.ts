// A node's side of the lease of one floating address (docs/design/floating-address.md).
//
// The node sends each request, a round, to all managers. It has the lease if a majority grants the same round. It counts
// the lease from when it sent the request, and the managers from when they received it. So it ends here first.
import type { Clock } from "#base/clock.ts";
import type { Random } from "#base/random.ts";
import {
  LeaseAnswer_Kind as Answer,
  type LeaseAnswer,
  type LeaseRequest,
  LeaseRequest_Kind as Request,
} from "#proto/gen/floating.ts";
import { LEASE_MS, WAIT_PERIOD_MS } from "#proto/model/floating.ts";

/** The margin covers clocks with different rates, and the time to remove the address. */
const HOLD_MS = LEASE_MS - 100;
const RENEW_MS = 200;
/** The longest random pause after a split vote. */
const BACKOFF_MS = 100;
/** A fault that is over within this time does not move the address. */
const YIELD_AFTER_MS = 2_000;
/** If the address came back because the healthier node did not take it, the next attempt waits for this long. */
const YIELD_AGAIN_MS = 3 * WAIT_PERIOD_MS;

export type CandidateOptions = {
  readonly address: string;
  readonly clock: Clock;
  readonly random: Random;
  /** Sends to all managers. Requests may get lost. */
  readonly broadcast: (request: LeaseRequest) => void;
  readonly onAcquired: () => void;
  /** Must stop using the address before it returns. */
  readonly onLost: (reason: string) => void;
};

/** Answers count together only if their managers agree on who the voters are. */
const isMajority = (answers: Iterable<LeaseAnswer>): boolean =>
  Map.groupBy(answers, ({ voters }) => voters.join())
    .values()
    .some((group) => {
      const { voters } = group[0]!;
      return 2 * voters.filter((id) => group.some(({ raftId }) => raftId === id)).length > voters.length;
    });

export class Candidate {
  readonly #options: CandidateOptions;
  readonly #instance: number;
  /** By the address of the manager. */
  readonly #offers = new Map<string, LeaseAnswer>();
  readonly #rounds = new Map<number, { readonly sentAt: number; readonly grants: LeaseAnswer[] }>();
  #state: "waiting" | "acquiring" | "holding" | "paused" = "waiting";
  #round = 0;
  /** The end of the lease, or of the attempt to acquire it. */
  #until = 0;
  #yieldedAt = Number.NEGATIVE_INFINITY;
  #yieldFrom = 0;
  #cancelTimer = (): void => {};

  constructor(options: CandidateOptions) {
    this.#options = options;
    this.#instance = options.random.int(2 ** 32);
    this.#wait();
  }

  /** Reads the clock, so it is right even if timers are late. */
  hasLease(): boolean {
    return this.#state === "holding" && this.#now() < this.#until;
  }

  receive(manager: string, answer: LeaseAnswer): void {
    if (answer.kind === Answer.FREE) this.#offers.set(manager, answer);
    else this.#offers.delete(manager);
    if (this.#state === "waiting" && isMajority(this.#offers.values())) this.#acquire();
    if (this.#state === "holding" && !this.hasLease()) this.#tick();
    const round = this.#rounds.get(answer.round);
    if (round === undefined) return;
    if (answer.kind === Answer.GRANTED) {
      round.grants.push(answer);
      if (isMajority(round.grants)) this.#extend(round.sentAt + HOLD_MS, round.grants);
    } else if (this.#state === "acquiring") {
      // The vote may be split. The other managers have until the next tick.
      this.#until = 0;
    }
  }

  disconnected(manager: string): void {
    this.#offers.delete(manager);
  }

  /** Gives up the lease, and does not ask for it for this long. */
  pause(ms: number, reason: string): void {
    this.stop(reason);
    this.#after(ms, () => this.#wait());
  }

  stop(reason: string): void {
    this.#leave(reason);
    this.#send(Request.RELEASE);
  }

  #now(): number {
    return this.#options.clock.monotonic();
  }

  #after(ms: number, callback: () => void): void {
    this.#cancelTimer();
    this.#cancelTimer = this.#options.clock.after(Math.ceil(ms), callback);
  }

  #send(kind: Request): void {
    const round = ++this.#round;
    if (kind === Request.ACQUIRE || kind === Request.RENEW)
      this.#rounds.set(round, { sentAt: this.#now(), grants: [] });
    this.#options.broadcast({ kind, round, address: this.#options.address, instance: this.#instance });
  }

  #leave(reason: string): void {
    const wasHolding = this.#state === "holding";
    this.#state = "paused";
    this.#rounds.clear();
    this.#cancelTimer();
    if (wasHolding) this.#options.onLost(reason);
  }

  #wait(): void {
    this.#state = "waiting";
    this.#after(WAIT_PERIOD_MS, () => {
      this.#send(Request.WAIT);
      this.#wait();
    });
    if (isMajority(this.#offers.values())) this.#acquire();
  }

  #acquire(): void {
    this.#state = "acquiring";
    this.#until = this.#now() + HOLD_MS;
    this.#tick();
  }

  #tick(): void {
    const now = this.#now();
    if (now < this.#until) {
      for (const [round, { sentAt }] of this.#rounds) if (sentAt + HOLD_MS <= now) this.#rounds.delete(round);
      this.#after(Math.min(RENEW_MS, this.#until - now), () => this.#tick());
      this.#send(this.#state === "holding" ? Request.RENEW : Request.ACQUIRE);
    } else if (this.#state === "holding") {
      this.#leave("no majority of the managers has renewed the lease");
      // If the managers were only slow, the address stays on this node, and so do its connections.
      this.#acquire();
    } else this.pause(this.#options.random.int(BACKOFF_MS), "no majority");
  }

  #extend(until: number, grants: readonly LeaseAnswer[]): void {
    const now = this.#now();
    if (this.#state === "acquiring") {
      // The lease must last until the next tick.
      if (until < now + RENEW_MS) return;
      this.#state = "holding";
      this.#until = until;
      this.#yieldFrom = now + (now - this.#yieldedAt < LEASE_MS ? YIELD_AGAIN_MS : YIELD_AFTER_MS);
      this.#options.onAcquired();
      return;
    }
    this.#until = Math.max(this.#until, until);
    if (!grants.some(({ shouldYield }) => shouldYield)) this.#yieldFrom = now + YIELD_AFTER_MS;
    else if (now >= this.#yieldFrom && isMajority(grants.filter(({ shouldYield }) => shouldYield))) {
      this.#yieldedAt = now;
      this.pause(RENEW_MS, "this node is drained or impaired, and a healthier one waits");
    }
  }
}
