// Decides when the reports of witnesses prove that a host is lost (docs/design/lost-nodes.md). In doubt it decides nothing, and
// missed heartbeats settle the matter.
//
// The evidence is counted in rounds, not in time. A round ends when enough witnesses have answered a new question. So a stall of
// the leader counts as one round at most, and a witness that is cut off after its report counts for nothing.
import type { Clock } from "#base/clock.ts";

/** So many witnesses must agree. */
export const AGREEING = 2;
export const ROUNDS = 4;
export const ROUND_MS = 500;
/** After many nodes went silent at once, reports count for nothing for this long. Heartbeats take no longer by default. */
const OUTAGE_MS = 15_000;
/** A node that has refuted its witnesses gets no verdict for this long. */
export const EXEMPT_MS = 5 * 60_000;

/**
 * More silent nodes point to a fault of the network. The limit is below the number of nodes that one witness watches: if most of
 * a cluster is cut off, nobody reports the rest.
 */
const mostSuspects = (nodes: number): number => (nodes < 8 ? 1 : 2);

export type SuspectOptions = {
  readonly clock: Clock;
  readonly nodeCount: () => number;
  /** Asks a node for its report, which will have this sequence number. */
  readonly ask: (nodeId: string, sequence: number) => void;
  readonly onLost: (nodeId: string, witnesses: readonly string[]) => void;
  readonly onOutage: (suspects: number) => void;
};

type Suspect = {
  readonly nodeId: string;
  readonly since: number;
  /** The witnesses that miss the node, each with the last sequence number that it has answered. */
  readonly witnesses: Map<string, number>;
  /** Set while enough witnesses agree. `sequence` is infinite until the round's question is asked. */
  round?: { readonly number: number; sequence: number; readonly cancel: () => void } | undefined;
};

export class Suspects {
  readonly #options: SuspectOptions;
  readonly #suspects = new Map<string, Suspect>();
  /** The last report of each witness, unless it is empty. */
  readonly #reports = new Map<string, readonly string[]>();
  readonly #exemptUntil = new Map<string, number>();
  #sequence = 0;
  #outageUntil = Number.NEGATIVE_INFINITY;

  constructor(options: SuspectOptions) {
    this.#options = options;
  }

  /** Replaces the list of nodes that a witness misses. */
  report(witness: string, missed: readonly string[], sequence: number): void {
    const former = this.#reports.get(witness) ?? [];
    if (missed.length > 0) this.#reports.set(witness, missed);
    else this.#reports.delete(witness);
    for (const nodeId of new Set([...former, ...missed])) {
      const isNew = !former.includes(nodeId);
      const suspect = isNew ? this.#suspect(nodeId) : this.#suspects.get(nodeId);
      if (suspect === undefined) continue;
      if (!missed.includes(nodeId)) suspect.witnesses.delete(witness);
      else if (isNew || suspect.witnesses.has(witness)) suspect.witnesses.set(witness, sequence);
      this.#advance(suspect);
    }
  }

  /**
   * The node refutes the reports about it. If they were enough for a verdict, later ones prove nothing either, as under a rate
   * limit for pings. A single witness exempts nobody: it may have been cut off itself.
   */
  heard(nodeId: string): void {
    if (!this.#suspects.has(nodeId)) return;
    this.dismiss(nodeId);
    const refuted = [...this.#reports.values()].filter((missed) => missed.includes(nodeId));
    if (refuted.length >= AGREEING) this.#exemptUntil.set(nodeId, this.#options.clock.monotonic() + EXEMPT_MS);
  }

  /**
   * Discards the present reports about a node, as when it was heard. They stay void however often they are repeated: if a
   * firewall drops the probes, a later restart of the agent must not look like a loss.
   */
  dismiss(nodeId: string): void {
    this.#suspects.get(nodeId)?.round?.cancel();
    this.#suspects.delete(nodeId);
  }

  dismissAll(): void {
    for (const nodeId of this.#suspects.keys()) this.dismiss(nodeId);
  }

  #suspect(nodeId: string): Suspect | undefined {
    const now = this.#options.clock.monotonic();
    if (!this.#suspects.has(nodeId) && now >= this.#outageUntil) {
      this.#suspects.set(nodeId, { nodeId, since: now, witnesses: new Map() });
      this.#options.ask(nodeId, ++this.#sequence);
    }
    return this.#suspects.get(nodeId);
  }

  #advance(suspect: Suspect): void {
    const { nodeId, witnesses, round } = suspect;
    if (witnesses.size === 0) return void this.dismiss(nodeId);
    if (witnesses.size < AGREEING) {
      round?.cancel();
      suspect.round = undefined;
      return;
    }
    if (round === undefined) return void this.#beginRound(suspect, 1);
    const confirming = [...witnesses.values()].filter((sequence) => sequence >= round.sequence);
    if (confirming.length < AGREEING || this.#detectOutage()) return;
    if (round.number < ROUNDS) return void this.#beginRound(suspect, round.number + 1);
    this.dismiss(nodeId);
    if (this.#options.clock.monotonic() < (this.#exemptUntil.get(nodeId) ?? Number.NEGATIVE_INFINITY)) return;
    this.#options.onLost(nodeId, [...witnesses.keys()]);
  }

  #beginRound(suspect: Suspect, number: number): void {
    const cancel = this.#options.clock.after(ROUND_MS, () => {
      round.sequence = ++this.#sequence;
      for (const nodeId of [suspect.nodeId, ...suspect.witnesses.keys()]) this.#options.ask(nodeId, round.sequence);
    });
    const round = { number, sequence: Number.POSITIVE_INFINITY, cancel };
    suspect.round = round;
  }

  /** Dismisses all suspects and returns true if too many have had time to answer, and have not. */
  #detectOutage(): boolean {
    const now = this.#options.clock.monotonic();
    const silent = [...this.#suspects.values()].filter(({ since }) => now - since >= ROUND_MS);
    if (silent.length <= mostSuspects(this.#options.nodeCount())) return false;
    this.#outageUntil = now + OUTAGE_MS;
    this.dismissAll();
    this.#options.onOutage(silent.length);
    return true;
  }
}
