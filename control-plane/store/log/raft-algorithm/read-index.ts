// Linearizable reads without log entries (ReadIndex, §6.4). Each read starts a new heartbeat round, and is confirmed
// when a majority answers that round or a later one: then this member was still the leader when the read began. Round
// numbers only increase during a leader's term, so an answer to an earlier heartbeat can't confirm a later read.

export type PendingRead = {
  readonly context: number;
  /** The member that requested the read; may be the leader itself. */
  readonly from: number;
  readonly index: number;
  readonly round: number;
};

export class ReadQueue {
  #reads: PendingRead[] = [];
  /**
   * Reads requested before the leader has committed an entry of its own term. It does not know the commit index yet.
   */
  #postponed: { context: number; from: number }[] = [];
  round = 0;

  postpone(context: number, from: number): void {
    this.#postponed.push({ context, from });
  }

  takePostponed(): { context: number; from: number }[] {
    const early = this.#postponed;
    this.#postponed = [];
    return early;
  }

  /** Adds a read at the commit index `index` and starts a new round. The caller must then send heartbeats. */
  add(context: number, from: number, index: number): void {
    this.#reads.push({ context, from, index, round: ++this.round });
  }

  get empty(): boolean {
    return this.#reads.length === 0;
  }

  /** Removes and returns the reads of all rounds up to `round`, which a majority has answered. */
  takeConfirmed(round: number): PendingRead[] {
    let count = 0;
    while (count < this.#reads.length && this.#reads[count]!.round <= round) count++;
    return this.#reads.splice(0, count);
  }
}
