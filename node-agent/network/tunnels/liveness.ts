// Judges the other ends of a node's tunnels by their answers to pings. It counts pings and not time, so a stall proves nothing. Pure.

/** Beyond this number, peers take turns. */
const PINGS_PER_ROUND = 100;
/** WireGuard repeats a first handshake only every 5 s. */
const MOST_MISSED = { atFirst: 15, later: 3 } as const;

type Tally = { hasAnswered: boolean; unanswered: number; missed: number };

export class Liveness {
  /** By node id, in the order of their next turns. */
  readonly #tallies = new Map<string, Tally>();

  watch(nodeIds: ReadonlySet<string>): void {
    for (const id of this.#tallies.keys()) if (!nodeIds.has(id)) this.#tallies.delete(id);
    for (const id of nodeIds)
      if (!this.#tallies.has(id)) this.#tallies.set(id, { hasAnswered: false, unanswered: 0, missed: 0 });
  }

  /** Takes the answers since the last round, and returns whom to ping in this one. The relay is among them each time. */
  round(answers: readonly string[], relayId: string): string[] {
    for (const id of answers)
      if (this.#tallies.has(id)) this.#tallies.set(id, { hasAnswered: true, unanswered: 0, missed: 0 });
    const due = new Set(this.#tallies.keys().take(PINGS_PER_ROUND));
    if (this.#tallies.has(relayId)) due.add(relayId);
    for (const id of due) {
      const tally = this.#tallies.get(id)!;
      tally.missed = tally.unanswered++;
      this.#tallies.delete(id);
      this.#tallies.set(id, tally);
    }
    return [...due];
  }

  answers(nodeId: string): boolean {
    const tally = this.#tallies.get(nodeId);
    return tally?.hasAnswered === true && tally.missed < MOST_MISSED.later;
  }

  isSilent(nodeId: string): boolean {
    const { hasAnswered = false, missed = 0 } = this.#tallies.get(nodeId) ?? {};
    return missed >= (hasAnswered ? MOST_MISSED.later : MOST_MISSED.atFirst);
  }
}
