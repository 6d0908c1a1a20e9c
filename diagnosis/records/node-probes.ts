// What the pings between services say about their nodes.
import type { ProbeRecord } from "./records.ts";

const combined = (results: readonly ProbeRecord[]): ProbeRecord => {
  const [{ nodes }] = results as [ProbeRecord];
  const wrong = results.filter((result) => result.wrong > 0);
  const answered = results.flatMap(({ rttMs }) => (rttMs > 0 ? [rttMs] : [])).sort((a, b) => a - b);
  return {
    ...{ from: nodes[0], to: nodes[1], nodes, isExpected: true, pairs: results.length, wrong: wrong.length },
    reason: wrong[0]?.reason ?? "",
    rttMs: answered[answered.length >> 1] ?? 0,
    since: wrong[0]?.since ?? 0,
  };
};

/** The results between the tasks of two nodes, whatever their services. By "FROM>TO", with the ids of the nodes. */
export const probesOfNodes = (probes: ReadonlyMap<string, ProbeRecord>): ReadonlyMap<string, ProbeRecord> => {
  // Containers that are meant to be apart say nothing about their nodes.
  const connected = [...probes.values()].filter(({ isExpected }) => isExpected);
  const byNodes = Map.groupBy(connected, ({ nodes }) => nodes.join(">"));
  return new Map([...byNodes].map(([key, results]) => [key, combined(results)]));
};
