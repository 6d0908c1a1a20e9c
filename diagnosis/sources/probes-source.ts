// Whether services reach each other: a task of each service pings one of each other service. `tsctl net matrix` does the
// same with tasks on all nodes.
import type { ProbeRecord } from "#diagnosis/records/records.ts";
import { type Known, type Pair, pairOf, pairsOf } from "#diagnosis/sources/probe-pairs.ts";
import type { Source, SourceContext } from "#diagnosis/sources/sources.ts";
import { Probe, ProbeKind, type ProbeResult } from "#proto/gen/control.ts";

const INTERVAL_MS = 30_000;
/** Pairs with a wrong result are measured again this soon, so that the page notices when they are right. */
const WRONG_INTERVAL_MS = 3_000;
const FIRST_MS = 200;
/** More pairs are tested in several rounds. */
const MAX_PROBES = 400;
const TIMEOUT_MS = 1_000;
/** Pings between separate networks should get no answer, so a round takes this long. */
const APART_TIMEOUT_MS = 300;

type Result = { readonly pair: Pair; readonly outcome: string; readonly rttMs: number };

const isWrong = ({ pair, outcome }: Result): boolean => (outcome === "answered") !== pair.isExpected;

const keyOf = ({ from, to }: Pair): string => `${from}>${to}`;

/** @param now ms, for results that are wrong for the first time */
const toRecord = (result: Result, before: ProbeRecord | undefined, now: number): ProbeRecord => {
  const { pair, outcome, rttMs } = result;
  const { from, to, nodes, isExpected } = pair;
  const wrong = isWrong(result);
  return {
    ...{ from, to, nodes, isExpected, rttMs, pairs: 1, wrong: wrong ? 1 : 0 },
    reason: isExpected ? outcome : "it answers, although they have no network in common",
    since: wrong ? before?.since || now : 0,
  };
};

type ProbeContext = Omit<SourceContext, "isCurrent">;

/** Sends the pings. A pair has no result if its client has ended meanwhile. */
const ping = async ({ cluster, signal }: ProbeContext, pairs: readonly Pair[]): Promise<Result[]> => {
  if (pairs.length === 0) return [];
  const probes = pairs.map(({ client, address, isExpected }) =>
    Probe.fromPartial({
      taskId: client,
      kind: ProbeKind.PROBE_PING,
      target: address,
      timeoutMs: isExpected ? TIMEOUT_MS : APART_TIMEOUT_MS,
    }),
  );
  const control = await cluster.control();
  const results: ProbeResult[] = [];
  for await (const result of control.probe({ probes, hold: false }, { signal }))
    if (results.push(result) === probes.length) break;
  return results
    .filter(({ outcome }) => outcome !== "failed")
    .map(({ index, outcome, rttUs }) => ({ pair: pairs[index]!, outcome, rttMs: rttUs / 1_000 }));
};

export type Probes = {
  /** Measures all pairs of services, or a part of them if there are many. The feed must have the state of the cluster. */
  measure(): Promise<void>;
  /** Measures only what was wrong. */
  measureWrong(): Promise<void>;
};

/** Puts the results into the feed. A pair of tasks with a wrong result is measured until it is right. */
export const createProbes = (context: ProbeContext): Probes => {
  const { cluster, feed } = context;
  let wrong: readonly Pair[] = [];
  const known = (): Known => ({ task: feed.all("task"), network: feed.all("network"), node: feed.all("node") });
  /** The pairs as they are now, without tasks that have ended. */
  const current = (pairs: readonly Pair[]): Pair[] =>
    pairs.flatMap(({ client, server }) => pairOf(known(), client, server) ?? []);

  const put = async (pairs: readonly Pair[]): Promise<void> => {
    const first = await ping(context, pairs);
    // An end of a task that was not known yet explains many wrong results.
    const second = await ping(context, current(first.filter(isWrong).map(({ pair }) => pair)));
    const results = new Map([...first.filter((result) => !isWrong(result)), ...second].map((r) => [keyOf(r.pair), r]));
    for (const key of new Set([...wrong, ...pairs].map(keyOf))) {
      const result = results.get(key);
      feed.put("probe", key, result ? toRecord(result, feed.get("probe", key), cluster.now()) : null);
    }
    wrong = [...results.values()].filter(isWrong).map(({ pair }) => pair);
  };

  return {
    async measure() {
      const round = Math.floor(cluster.now() / INTERVAL_MS);
      const all = pairsOf(known(), round);
      const rounds = Math.max(1, Math.ceil(all.length / MAX_PROBES));
      const again = current(wrong);
      const keys = new Set(again.map(keyOf));
      feed.retain("probe", new Set([...all.map(keyOf), ...keys]));
      await put([...again, ...all.filter((pair, i) => i % rounds === round % rounds && !keys.has(keyOf(pair)))]);
    },
    async measureWrong() {
      if (wrong.length > 0) await put(current(wrong));
    },
  };
};

export const probesSource: Source = {
  name: "probes",
  read: async (context) => {
    const { cluster, feed, signal, isCurrent } = context;
    const probes = createProbes(context);
    const sleep = (ms: number): Promise<void> => cluster.sleep(ms, signal);
    // The state is read at the same time. Until then, the feed has the tasks from when the page was last open.
    while (feed.get("source", "state")?.error !== "" && !signal.aborted) await sleep(FIRST_MS);
    while (!signal.aborted) {
      await probes.measure();
      isCurrent();
      for (let age = 0; age < INTERVAL_MS && !signal.aborted; age += WRONG_INTERVAL_MS) {
        await sleep(WRONG_INTERVAL_MS);
        await probes.measureWrong();
      }
    }
  },
};
