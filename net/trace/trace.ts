// Runs one trace on this node (docs/design/tracing.md).

import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { watchFd } from "#base/linux/poll.ts";
import { type BpfRing, openRing } from "#net/kernel/bpf-ring.ts";
import { outerHeader } from "#net/trace/legacy.ts";
import { cached } from "#net/trace/namespace.ts";
import { Observer } from "#net/trace/observer.ts";
import { decodeRecord } from "#net/trace/programs.ts";
import { MOST_ESP } from "#net/trace/selection.ts";
import { openSources, type SourceOptions, type Sources } from "#net/trace/sources.ts";
import type { Observation, RuleMatch, TraceOutput } from "#proto/gen/trace.ts";
import { TRACE_LIMITS } from "#proto/model/trace-limits.ts";

const RING_BYTES = 8 << 20;
/** Records gather for this time, so that reading them does not delay the probe. No table takes as long for a packet. */
const GATHER_MS = 30;
/** Also counts those about packets of others, which an administrator or a container may trace. */
const MOST_RECORDS = { atOnce: 200_000, perMs: 5 } as const;
/** Observations of ESP packets that may belong to any flow. */
const MOST_UNIDENTIFIED = TRACE_LIMITS.observations / 2;
const PER_MESSAGE = 500;

type Send = (output: Partial<TraceOutput>) => void;

const monotonicUs = (): number => Number(process.hrtime.bigint() / 1_000n);

const untilRecords = (ring: BpfRing, finish: AbortSignal): Promise<void> =>
  new Promise((resolve) => {
    const done = (): void => {
      unwatch();
      finish.removeEventListener("abort", done);
      resolve();
    };
    const unwatch = watchFd(ring.fd, "readable", done);
    finish.addEventListener("abort", done);
    if (finish.aborted) done();
  });

/** Adds the text of rules, and leaves out the drops by iptables-legacy that its counters contradict. */
const withRules = async (observations: readonly Observation[], { namespaces }: Sources): Promise<Observation[]> => {
  const byPlace = new Map([...namespaces.values()].map((each) => [each.place, each]));
  const rules = new Map<string, Promise<RuleMatch | undefined>>();
  const complete = async (observation: Observation): Promise<Observation[]> => {
    const { event, place } = observation;
    if (event?.$case !== "rule") return [observation];
    const namespace = byPlace.get(place!)!;
    const value = await cached(rules, JSON.stringify([place, event.value]), () =>
      event.value.isLegacy
        ? namespace.confirmLegacy(event.value, outerHeader(observation.packet!))
        : namespace.withText(event.value),
    );
    return value === undefined ? [] : [{ ...observation, event: { $case: "rule", value } }];
  };
  return (await Promise.all(observations.map(complete))).flat();
};

/** Reads the ring within the limits of a trace. */
class Reader {
  readonly #ring: BpfRing;
  readonly #observer: Observer;
  readonly #startUs = monotonicUs();
  readonly #counts = { records: 0, observations: 0, esp: 0, unidentified: 0 };
  isExhausted = false;

  constructor(ring: BpfRing, observer: Observer) {
    this.#ring = ring;
    this.#observer = observer;
  }

  get isTruncated(): boolean {
    return this.isExhausted || this.#counts.esp >= MOST_ESP || this.#counts.unidentified > MOST_UNIDENTIFIED;
  }

  #admits({ packet, event }: Observation): boolean {
    const counts = this.#counts;
    if (packet?.tunnel?.kind === "esp" && event?.$case === "sighting") counts.esp++;
    if (packet?.flow === 0 && ++counts.unidentified > MOST_UNIDENTIFIED) return false;
    this.isExhausted ||= ++counts.observations > TRACE_LIMITS.observations;
    return !this.isExhausted;
  }

  /** What has happened until now. A packet that was in a table of iptables-legacy at the last call already counts as dropped. */
  async read(): Promise<Observation[]> {
    const nowUs = monotonicUs();
    const mostRecords = MOST_RECORDS.atOnce + (MOST_RECORDS.perMs * (nowUs - this.#startUs)) / 1_000;
    const { vanished } = this.#observer;
    const suspects = [...vanished];
    const observations: Observation[] = [];
    while (!this.isExhausted) {
      const records = this.#ring.take().map(decodeRecord);
      observations.push(
        ...records.flatMap((record) => this.#observer.read(record) ?? []).filter((each) => this.#admits(each)),
      );
      this.#counts.records += records.length;
      this.isExhausted ||= this.#counts.records > mostRecords;
      if ((records.at(-1)?.timeUs ?? nowUs) >= nowUs) break;
      await nextTurn();
    }
    this.isExhausted ||= this.#ring.wasFull();
    return [...observations, ...suspects.filter((each) => vanished.delete(each) && this.#admits(each))];
  }
}

const follow = async (
  ring: BpfRing,
  sources: Sources,
  options: SourceOptions,
  send: Send,
  finish: AbortSignal,
): Promise<void> => {
  const observer = new Observer({ ...options, ...sources, bootUs: Date.now() * 1_000 - monotonicUs() });
  const reader = new Reader(ring, observer);
  const report = async (): Promise<void> => {
    const observations = await withRules(await reader.read(), sources);
    for (let at = 0; at < observations.length; at += PER_MESSAGE) {
      send({ observations: observations.slice(at, at + PER_MESSAGE) });
      await nextTurn();
    }
  };
  send({ ready: { ...sources.ready, timeUs: Date.now() * 1_000 } });
  for (let isLast = false; !isLast && !reader.isExhausted;) {
    if (observer.vanished.size === 0) await untilRecords(ring, finish);
    await sleep(GATHER_MS);
    isLast = finish.aborted;
    await report();
  }
  if (observer.vanished.size > 0) await sleep(GATHER_MS).then(report);
  send({ end: { truncated: reader.isTruncated } });
};

/**
 * Sends `ready`, observations until `finish` aborts or a limit is reached, and `end`. Resolves when nothing of the trace is left in
 * the kernel. Throws if the kernel has no BPF.
 */
export const runTrace = async (options: SourceOptions, send: Send, finish: AbortSignal): Promise<void> => {
  const ring = openRing(RING_BYTES);
  const late = new AbortController();
  let sources: Sources | undefined;
  let timer: NodeJS.Timeout | undefined;
  try {
    sources = await openSources(ring.fd, options);
    timer = setTimeout(() => late.abort(), options.timeoutMs);
    await follow(ring, sources, options, send, AbortSignal.any([finish, late.signal]));
  } finally {
    clearTimeout(timer);
    ring.close();
    await sources?.close();
  }
};
