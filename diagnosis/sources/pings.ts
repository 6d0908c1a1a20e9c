// Whether services reach each other: a task of each service pings one of each other service. `tsctl net matrix` does the
// same with tasks on all nodes.
import type { ProbeRecord } from "#diagnosis/records/records.ts";
import { ignoredPings } from "#diagnosis/sources/ignored-pings.ts";
import { inTurn, type Pair, pairOf, pairsOf } from "#diagnosis/sources/probe-pairs.ts";
import { isInFocus, type Meter, type ProbeContext, unlessForbidden } from "#diagnosis/sources/sources.ts";
import { tunnelledPings } from "#diagnosis/sources/tunnelled-pings.ts";
import { Probe, ProbeKind, type ProbeResult } from "#proto/gen/control.ts";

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
    ...(wrong && { tasks: [pair.client, pair.server] }),
    reason: isExpected ? outcome : "it answers, although they have no network in common",
    since: wrong ? before?.since || now : 0,
  };
};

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
    .filter(({ outcome, denied }) => outcome !== "failed" && !denied)
    .map(({ index, outcome, rttUs }) => ({ pair: pairs[index]!, outcome, rttMs: rttUs / 1_000 }));
};

/**
 * Repeats wrong pings, and tries TCP too. Without the right to do that, an unanswered ping has no result. Neither has one that
 * is answered through the client's own VPN.
 */
const confirm = async (context: ProbeContext, wrong: readonly Result[]): Promise<Result[]> => {
  if (wrong.length === 0) return [];
  const unanswered = wrong.flatMap(({ pair, outcome }) => (pair.isExpected ? { ...pair, outcome } : []));
  const control = await context.cluster.control();
  const unexpected = wrong.flatMap(({ pair }) => (pair.isExpected ? [] : pair));
  const tunnelled = new Set(await unlessForbidden(tunnelledPings(control, unexpected)));
  const [results, ignored] = await Promise.all([
    ping(
      context,
      wrong.map(({ pair }) => pair).filter((pair) => !tunnelled.has(pair)),
    ),
    unlessForbidden(ignoredPings(control, unanswered)),
  ]);
  if (ignored === undefined) return results.filter((result) => !(result.pair.isExpected && isWrong(result)));
  const working = new Set([...ignored].map(keyOf));
  return results.map((result) => (working.has(keyOf(result.pair)) ? { ...result, outcome: "answered" } : result));
};

/** A pair of tasks with a wrong result is measured until it is right. */
export const createPingMeter = (context: ProbeContext): Meter => {
  const { cluster, feed } = context;
  let wrong: readonly Pair[] = [];
  /** The pairs as they are now, without tasks that have ended. */
  const current = (pairs: readonly Pair[]): Pair[] =>
    pairs.flatMap(({ client, server }) => pairOf(feed.records, client, server) ?? []);

  const put = async (pairs: readonly Pair[]): Promise<void> => {
    const first = await ping(context, pairs);
    // An end of a task that was not known yet explains many wrong results.
    const second = await confirm(
      context,
      first.filter((result) => isWrong(result) && current([result.pair]).length > 0),
    );
    const results = new Map([...first.filter((result) => !isWrong(result)), ...second].map((r) => [keyOf(r.pair), r]));
    for (const key of new Set([...wrong, ...pairs].map(keyOf))) {
      const result = results.get(key);
      feed.put("probe", key, result ? toRecord(result, feed.get("probe", key), cluster.now()) : null);
    }
    wrong = [...results.values()].filter(isWrong).map(({ pair }) => pair);
  };

  return {
    async measure(round) {
      const all = pairsOf(feed.records, round, context.mostServices).filter(({ from, to, nodes, server }) =>
        isInFocus(context, [from, to, ...nodes, ...Object.keys(feed.get("task", server)!.addresses)]),
      );
      const again = current(wrong);
      const keys = new Set(again.map(keyOf));
      feed.retain("probe", new Set([...all.map(keyOf), ...keys]));
      await put([...again, ...inTurn(all, MAX_PROBES, round).filter((pair) => !keys.has(keyOf(pair)))]);
    },
    async measureWrong() {
      if (wrong.length > 0) await put(current(wrong));
    },
  };
};
