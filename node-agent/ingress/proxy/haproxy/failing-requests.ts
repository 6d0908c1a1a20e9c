// Notices pools whose requests keep failing, from the differences between readings of HAProxy's counters.
import type { FailingRequests } from "#proto/gen/control.ts";
import { backendsOf } from "./config.ts";
import type { Answers } from "./counters.ts";
import type { Pool } from "./desired.ts";

/** The answers since the previous reading. `at` is in ms. */
export type Sample = Answers & { readonly at: number };
type Verdict = Omit<FailingRequests, "serviceId" | "port">;

type Rule = {
  readonly statusClass: "4xx" | "5xx";
  readonly windowMs: number;
  /** To begin, and to go on. */
  readonly minFailed: readonly [number, number];
  /** Of the requests in the window. */
  readonly minShare: number;
  /** From this share on, a sample belongs to the failures. */
  readonly badShare: number;
  /** The bad samples must be this many, and span this time. */
  readonly lasts: { readonly samples: number; readonly ms: number };
  /** Failures are over when the good answers since then would be this unlikely otherwise. */
  readonly byChance: number;
};

const AT_ONCE = { windowMs: 120_000, minFailed: [10, 10], lasts: { samples: 1, ms: 0 }, byChance: 0.01 } as const;
/** A rate of 5 % must not come and go with its random variation. */
const LASTING = {
  minFailed: [20, 5],
  minShare: 0.04,
  badShare: 0.02,
  lasts: { samples: 4, ms: 60_000 },
  byChance: 1e-6,
} as const;
const LONGEST_WINDOW_MS = 1_800_000;

const RULES: readonly Rule[] = [
  { ...AT_ONCE, statusClass: "5xx", minShare: 0.2, badShare: 0.2 },
  // A client can earn a 400 by itself, so that only counts if hardly any request gets another answer.
  { ...AT_ONCE, statusClass: "4xx", minShare: 0.9, badShare: 0.9 },
  { ...LASTING, statusClass: "5xx", windowMs: AT_ONCE.windowMs },
  // A quiet route needs longer to collect enough failures.
  { ...LASTING, statusClass: "5xx", windowMs: 600_000 },
  { ...LASTING, statusClass: "5xx", windowMs: LONGEST_WINDOW_MS },
];

const sum = (all: readonly Answers[], field: keyof Answers): number =>
  all.reduce((total, each) => total + each[field], 0);

/**
 * @param all oldest first, and none without answers
 * @param wasFailing a verdict stays until the share has fallen to that of a good sample
 */
export const verdictOf = (all: readonly Sample[], now: number, wasFailing: boolean = false): Verdict | undefined => {
  if (all.every((sample) => sample["4xx"] + sample["5xx"] === 0)) return undefined;
  for (const { statusClass, windowMs, minFailed, minShare, badShare, lasts, byChance } of RULES) {
    const samples = all.filter(({ at }) => at > now - windowMs);
    const isBad = (sample: Sample): boolean => sample[statusClass] >= sample.all * badShare;
    const bad = samples.filter(isBad);
    if (bad.length < lasts.samples || bad.at(-1)!.at - bad[0]!.at < lasts.ms) continue;
    const end = samples.findLastIndex(isBad) + 1;
    const [during, after] = [samples.slice(0, end), samples.slice(end)];
    // A port for WebSockets rejects plain requests, while its real ones stay open.
    const requests = sum(samples, "all") + (statusClass === "4xx" ? (samples.at(-1)?.open ?? 0) : 0);
    // A rejection is counted at its beginning, and a request at its end.
    const failed = Math.min(sum(samples, statusClass), requests);
    if (failed < minFailed[wasFailing ? 1 : 0] || failed < requests * (wasFailing ? badShare : minShare)) continue;
    const goodShare = Math.max(0, 1 - sum(during, statusClass) / sum(during, "all"));
    if (goodShare ** (sum(after, "all") - sum(after, statusClass)) < byChance) continue;
    return { statusClass, failed, requests, since: bad[0]!.at };
  }
  return undefined;
};

type History = { readonly tasks: string; readonly samples: Sample[]; readonly failing?: FailingRequests | undefined };

export class RequestWatch {
  #previous: ReadonlyMap<string, Answers> = new Map();
  #histories = new Map<number, History>();

  /** A new process counts from 0. */
  processReplaced(): void {
    this.#previous = new Map();
  }

  /** @param totals by backend */
  add(totals: ReadonlyMap<string, Answers>, pools: ReadonlyMap<number, Pool>, now: number): void {
    const next = (number: number, { serviceId, port, servers }: Pool): History => {
      const tasks = [serviceId, port, ...[...servers.keys()].sort()].join();
      const before = this.#histories.get(number);
      // What other tasks have answered says nothing about these, and neither does a 503 while there were none.
      if (before?.tasks !== tasks) return { tasks, samples: [] };
      const grown = (field: keyof Answers): number =>
        backendsOf(number).reduce(
          (total, name) => total + (totals.get(name)?.[field] ?? 0) - (this.#previous.get(name)?.[field] ?? 0),
          0,
        );
      const open = backendsOf(number).reduce((total, name) => total + (totals.get(name)?.open ?? 0), 0);
      const sample = { at: now, open, all: grown("all"), "4xx": grown("4xx"), "5xx": grown("5xx") };
      const samples = [...before.samples, sample].filter(({ at, all }) => all > 0 && at > now - LONGEST_WINDOW_MS);
      const verdict = verdictOf(samples, now, before.failing !== undefined);
      // One more error must not bring back failures that are over.
      if (before.failing && !verdict) return { tasks, samples: [] };
      // The good time before the failures must not dilute them in the long windows.
      const kept = samples.filter(({ at }) => at >= Math.min(verdict?.since ?? 0, now - AT_ONCE.windowMs));
      return { tasks, samples: kept, failing: verdict && { serviceId, port, ...verdict } };
    };
    this.#histories = new Map([...pools].map(([number, pool]) => [number, next(number, pool)]));
    this.#previous = totals;
  }

  failing(): FailingRequests[] {
    return [...this.#histories.values()].flatMap(({ failing }) => failing ?? []);
  }
}
