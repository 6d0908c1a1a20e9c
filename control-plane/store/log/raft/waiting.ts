// Keeps track of callers that wait: proposals until their entry is applied, read barriers until their index is.
import { TswarmError } from "#base/errors.ts";

export type Waiter<T> = { readonly resolve: (value: T) => void; readonly reject: (error: TswarmError) => void };

/** Waiting proposals by the index of their entry. */
export class ProposalWaiters {
  #waiters = new Map<number, Waiter<number> & { readonly term: number }>();
  /** The term of all waiting proposals; undefined when they have different ones. */
  #term: number | undefined;

  get size(): number {
    return this.#waiters.size;
  }

  add(index: number, term: number, waiter: Waiter<number>): void {
    this.#term = this.#waiters.size === 0 || this.#term === term ? term : undefined;
    this.#waiters.set(index, { term, ...waiter });
  }

  applied(index: number, term: number): void {
    const waiter = this.#waiters.get(index);
    if (waiter === undefined) return;
    this.#waiters.delete(index);
    if (waiter.term === term) waiter.resolve(index);
    else waiter.reject(new TswarmError("unknown_outcome", "an entry of another leader replaced the proposal"));
  }

  /**
   * Rejects the proposals of all terms except `term` (undefined: of all terms) as `unknown_outcome`. This member does
   * not lead in those terms any more, and can't know whether the next leader commits their entries.
   */
  rejectOtherTerms(term: number | undefined, reason: string): void {
    if (this.#waiters.size === 0 || (term !== undefined && term === this.#term)) return;
    this.#term = term;
    for (const [index, waiter] of this.#waiters) {
      if (waiter.term === term) continue;
      this.#waiters.delete(index);
      waiter.reject(new TswarmError("unknown_outcome", reason));
    }
  }
}

type PendingRound = { waiters: Waiter<void>[]; requestedAt: number; ticks: number };
type AnsweredRound = { waiters: Waiter<void>[]; index: number; ticks: number };

/**
 * Read barriers (ReadIndex). All barriers of a turn share one request to the leader, called a round. A round without an
 * answer is requested again. After the answer, its barriers wait until the returned index is applied.
 */
export class ReadBarriers {
  #next: number;
  #gathering: Waiter<void>[] = [];
  #asked = new Map<number, PendingRound>();
  #answered: AnsweredRound[] = [];

  /** `firstContext` must differ each time the member starts: answers to requests before a restart must not count. */
  constructor(firstContext: number) {
    this.#next = firstContext;
  }

  add(waiter: Waiter<void>): void {
    this.#gathering.push(waiter);
  }

  /** Starts a round for the barriers added since the last one. Returns its context; undefined when there are none. */
  startRound(): number | undefined {
    if (this.#gathering.length === 0) return undefined;
    const context = this.#next++;
    this.#asked.set(context, { waiters: this.#gathering, requestedAt: 0, ticks: 0 });
    this.#gathering = [];
    return context;
  }

  answered(context: number, index: number): void {
    const batch = this.#asked.get(context);
    if (batch === undefined) return;
    this.#asked.delete(context);
    this.#answered.push({ index, waiters: batch.waiters, ticks: batch.ticks });
  }

  applied(index: number): void {
    const done = this.#answered.filter((b) => b.index <= index);
    if (done.length === 0) return;
    this.#answered = this.#answered.filter((b) => b.index > index);
    for (const { waiters } of done) for (const { resolve } of waiters) resolve();
  }

  /**
   * Advances the time by one tick. Unanswered rounds get a new context every `retryTicks`; returns these contexts.
   * Rounds older than `timeoutTicks` are rejected. That includes answered ones: if this member was disconnected after
   * the answer, the entries that they wait for may never arrive.
   */
  tick(retryTicks: number, timeoutTicks: number): number[] {
    const contexts: number[] = [];
    for (const [context, batch] of [...this.#asked]) {
      batch.ticks++;
      if (batch.ticks >= timeoutTicks) {
        this.#asked.delete(context);
        const error = new TswarmError("unavailable", "no leader confirmed the read: is a majority of managers up?");
        for (const { reject } of batch.waiters) reject(error);
      } else if (batch.ticks - batch.requestedAt >= retryTicks) {
        this.#asked.delete(context);
        batch.requestedAt = batch.ticks;
        this.#asked.set(this.#next, batch);
        contexts.push(this.#next++);
      }
    }
    for (const batch of this.#answered) {
      if (++batch.ticks < timeoutTicks) continue;
      const error = new TswarmError("unavailable", "this manager is behind the others and did not catch up in time");
      for (const { reject } of batch.waiters) reject(error);
    }
    this.#answered = this.#answered.filter((batch) => batch.ticks < timeoutTicks);
    return contexts;
  }

  rejectAll(error: TswarmError): void {
    const all = [...this.#gathering];
    for (const { waiters } of [...this.#asked.values(), ...this.#answered]) all.push(...waiters);
    this.#gathering = [];
    this.#asked = new Map();
    this.#answered = [];
    for (const { reject } of all) reject(error);
  }
}
