// Judges the results of the probes for one node. Pure.

import type { Question } from "#control-plane/nodes/dispatcher/survey-probes.ts";

/** So many probes must have failed before a host or task counts as silent. */
const LEAST_FAILURES = 3;

type Counts = {
  /** Its kernel has answered a probe, perhaps with a refusal. */
  isReached: boolean;
  /** Its program has accepted a connection, or may do so: the probe was not refused. */
  mayListen: boolean;
  refusals: number;
  losses: number;
};

export type Evidence = { readonly hostAnswers: boolean; readonly silentTasks: string[] };

const isDead = ({ isReached, mayListen, refusals, losses }: Counts): boolean =>
  isReached ? !mayListen && refusals >= LEAST_FAILURES : losses >= LEAST_FAILURES;

/** What all of these rounds agree on. One answer outweighs the rounds without any. */
export const agreed = (rounds: readonly Evidence[]): Evidence | undefined => {
  const [first, ...others] = rounds.filter(({ hostAnswers }) => hostAnswers);
  if (first === undefined) return rounds[0];
  const silentTasks = first.silentTasks.filter((id) => others.every((round) => round.silentTasks.includes(id)));
  return { hostAnswers: true, silentTasks };
};

export class Tally {
  readonly #nodeId: string;
  readonly #counts = new Map<string, Counts>();
  readonly #exclusive = new Set<string>();
  #overlaysAnswer = false;

  constructor(nodeId: string) {
    this.#nodeId = nodeId;
  }

  /** Other outcomes than these say that the probe has not left its sender. */
  add({ subject, probe, isExclusive }: Question, outcome: string): void {
    const counts = this.#counts.get(subject) ?? { isReached: false, mayListen: false, refusals: 0, losses: 0 };
    this.#counts.set(subject, counts);
    const isLost = outcome === "timeout" || outcome === "unreachable";
    if (isLost) counts.losses++;
    if (outcome === "refused") counts.refusals++;
    const isReached = outcome === "answered" || outcome === "refused";
    counts.isReached ||= isReached;
    this.#overlaysAnswer ||= isReached && (probe.taskId !== "" || probe.station !== undefined);
    if (isExclusive) this.#exclusive.add(subject);
    counts.mayListen ||= probe.port !== 0 && (outcome === "answered" || isLost);
  }

  /** Whether further probes could change nothing. */
  isClear(): boolean {
    const isAlive = ([subject, { isReached, mayListen, refusals }]: [string, Counts]): boolean =>
      subject === this.#nodeId || (isReached && (mayListen || refusals === 0));
    return this.#hostAnswers() && [...this.#counts].every(isAlive);
  }

  /** Undefined if too few probes were sent. */
  evidence(): Evidence | undefined {
    // A namespace outlasts its program. So a task that is silent beside others that answer may well have a firewall.
    const isSpared = (subject: string): boolean => this.#overlaysAnswer && this.#exclusive.has(subject);
    const dead = [...this.#counts].flatMap(([subject, counts]) =>
      isDead(counts) && !isSpared(subject) ? subject : [],
    );
    if (this.#hostAnswers()) return { hostAnswers: true, silentTasks: dead.filter((id) => id !== this.#nodeId).sort() };
    return dead.includes(this.#nodeId) ? { hostAnswers: false, silentTasks: [] } : undefined;
  }

  #hostAnswers(): boolean {
    return this.#counts.values().some(({ isReached }) => isReached);
  }
}
