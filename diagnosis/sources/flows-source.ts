// Who talks to whom, from what the nodes count. A rate is the average of the last seconds, so that it does not flicker.
import { TswarmError } from "#base/errors.ts";
import type { Records } from "#diagnosis/records/changes.ts";
import type { FlowRecord } from "#diagnosis/records/records.ts";
import { createFailingNames } from "#diagnosis/sources/failing-names.ts";
import type { Source, SourceContext } from "#diagnosis/sources/sources.ts";
import { Flow, FlowsRequest } from "#proto/gen/control.ts";
import { flowProtocol } from "#proto/model/flow-sums.ts";
import { PROXY_PEER } from "#proto/model/route.ts";
import { CLOSED_PORT } from "#proto/model/silent-path.ts";

const WINDOW_MS = 5_000;
/** After this time without other failures, a flow works again of which only some connections have failed. */
const RECOVERED_S = 2;
/** Without packets for this time, a flow is removed. */
const IDLE_MS = 60_000;

/** What one node has counted since its previous answer. `second`: that of the clock, at whose beginning it was due. */
type Count = { readonly at: number; readonly second: number; readonly node: string; readonly flow: Flow };

export type FlowRates = {
  /**
   * Returns whether a flow fails that has worked so far.
   * @param isEarly the node has not waited for the end of the second
   */
  add(node: string, flows: readonly Flow[], now: number, isEarly?: boolean): boolean;
  /** Takes the flows of which a node says that they have failed recently. */
  suspect(node: string, flows: readonly Flow[], now: number): void;
  /** The current records by key. */
  all(now: number): Map<string, FlowRecord>;
};

/** Connections to published ports arrive with the address of a node, so such a client counts as outside. */
const endsOf = ({ from, to }: Flow): [from: string, to: string] => [
  from?.kind === "node" ? "" : (from?.id ?? ""),
  to?.id === PROXY_PEER ? "" : (to?.id ?? ""),
];

const proxyEndOf = (flow: Flow): FlowRecord["proxyEnd"] =>
  (["from", "to"] as const).find((end) => flow[end]?.id === PROXY_PEER);

/** The network, or "" for a published port. */
const networkOf = (flow: Flow): string => (endsOf(flow)[0] === "" ? "" : flow.networkId);

const keyOf = (flow: Flow): string => {
  const [from, to] = endsOf(flow);
  const way = proxyEndOf(flow) ?? networkOf(flow);
  return [from, to || flow.to?.host, way, flow.otherProtocol ?? flow.protocol, flow.port].join("/");
};

const reasonOf = ({ refused, unanswered }: Flow): FlowRecord["reason"] => {
  if (refused === 0 && unanswered === 0) return "";
  return refused >= unanswered ? "refused" : "no answer";
};

/** The average of the last seconds. */
const rateOf = (counts: readonly Count[], value: (flow: Flow) => number): number => {
  const total = counts.reduce((sum, { flow }) => sum + value(flow), 0);
  return Number(((total * 1_000) / WINDOW_MS).toPrecision(3));
};

const failures = ({ refused, unanswered }: Flow): number => refused + unanswered;

/** A denial stays visible between the attempts of a slow client, until something passes without one. */
const policyOf = (known: readonly Count[], recent: readonly Count[]): Pick<FlowRecord, "policy"> => {
  const { policy, denied } = known.findLast(({ flow }) => flow.policy)?.flow ?? {};
  if (!policy?.remedy) return {};
  const rate = rateOf(recent, (flow) => (denied ? flow.denied : flow.audited) ?? 0);
  return { policy: { isAudited: !denied, rate, reason: policy.reason, remedy: policy.remedy } };
};

/** A name that a policy refuses is shown like a server outside. */
const asConnection = (flow: Flow): Flow =>
  flow.policy && flow.to?.kind === "name"
    ? { ...flow, to: { kind: "outside", id: "", name: "", host: flow.to.id }, otherProtocol: "dns", port: 0 }
    : flow;

/** Nodes count by full seconds, and their answers arrive soon after. */
const secondOf = (at: number): number => Math.floor((at + 250) / 1_000);

type Second = { readonly second: number; connections: number; failures: number };

/** By the time of the attempts, in order. One without an answer is counted a second after its beginning. */
const bySecond = (counts: readonly Count[]): Second[] => {
  const seconds = new Map<number, Second>();
  const of = (second: number): Second =>
    seconds.get(second) ?? seconds.set(second, { second, connections: 0, failures: 0 }).get(second)!;
  for (const count of counts) {
    of(count.second).connections += count.flow.connections;
    of(count.second).failures += count.flow.refused;
    of(count.second - 1).failures += count.flow.unanswered;
  }
  return [...seconds.values()].sort((a, b) => a.second - b.second);
};

/**
 * Whether connections work again, from the counts of the last seconds. If none did before, the first ones prove it. If only some
 * have failed, such as those to one of several tasks, it takes longer. Otherwise the failures would come and go.
 */
const worksAgain = (counts: readonly Count[], now: number): boolean => {
  const seconds = bySecond(counts);
  const last = seconds.findLast((second) => second.failures > 0);
  if (last === undefined) return true;
  const worksSince = seconds.some(({ second, connections }) => second > last.second && connections > 0);
  // The failures can have ended in the middle of their last second.
  const before = seconds.findLast(({ second, failures }) => second < last.second && failures > 0) ?? last;
  const hasWorked = seconds.some(
    ({ second, connections }) =>
      connections > 0 && second >= before.second && second <= Math.max(before.second, last.second - 1),
  );
  if (!hasWorked) return worksSince || last.connections > last.failures;
  const lastSeen = counts.findLast(({ flow }) => failures(flow) > 0)!;
  return worksSince && secondOf(now) - lastSeen.second >= RECOVERED_S;
};

/** Nodes repeat a suspicion every second while they have it. */
const SUSPECTED_MS = 5_000;
/** With this many connections a second, counting alone shows when failures end. */
const BUSY_RATE = 1;

type Suspicion = Pick<FlowRecord, "node" | "reason" | "since"> & { at: number; wasCounted?: boolean };

const withSuspicion = (record: FlowRecord, suspicion: Suspicion | undefined): FlowRecord => {
  if (suspicion === undefined) return record;
  suspicion.wasCounted ||= record.failed > 0;
  if (record.failed > 0 || (suspicion.wasCounted && record.rate >= BUSY_RATE)) return record;
  const { node, reason, since } = suspicion;
  return { ...record, node, reason, since, suspected: true };
};

export const createFlowRates = (): FlowRates => {
  const counts = new Map<string, Count[]>();
  /** When the present failures were first seen. */
  const failingSince = new Map<string, number>();
  const suspicions = new Map<string, Suspicion>();

  const recordOf = (key: string, known: readonly Count[], now: number): FlowRecord => {
    const recent = known.filter(({ at }) => at > now - WINDOW_MS);
    const failing = worksAgain(recent, now) ? [] : recent.filter(({ flow }) => failures(flow) > 0);
    const { flow } = known.at(-1)!;
    const [from, to] = endsOf(flow);
    const proxyEnd = proxyEndOf(flow);
    if (failing.length === 0) failingSince.delete(key);
    for (const { at, flow: failed } of failing)
      failingSince.set(key, Math.min(failingSince.get(key) ?? at, at - failed.failingMs));
    return {
      from,
      to,
      ...(flow.to?.host && { host: flow.to.host }),
      ...(proxyEnd && { proxyEnd }),
      network: networkOf(flow),
      port: flow.port,
      protocol: flowProtocol(flow),
      rate: rateOf(recent, ({ connections }) => connections),
      traffic: rateOf(recent, ({ sentBytes, receivedBytes }) => sentBytes + receivedBytes),
      packets: rateOf(recent, ({ sentPackets, receivedPackets }) => sentPackets + receivedPackets),
      rttMs: (recent.findLast(({ flow: { rttUs } }) => rttUs > 0)?.flow.rttUs ?? 0) / 1_000,
      failed: rateOf(failing, failures),
      reason: failing.length === 0 ? "" : reasonOf(failing.at(-1)!.flow),
      node: failing.at(-1)?.node ?? "",
      since: failingSince.get(key) ?? 0,
      ...policyOf(known, recent),
    };
  };

  return {
    add(node, flows, now, isEarly = false) {
      const second = isEarly ? Math.floor(now / 1_000) + 1 : secondOf(now);
      let hasNewFailure = false;
      for (const flow of flows.map(asConnection)) {
        const [from, to] = endsOf(flow);
        // With cgroup v1, the probes of agents are counted too.
        if (flow.to?.kind === "name" || (to !== "" && flow.port === CLOSED_PORT)) continue;
        const key = keyOf(flow);
        // Connections among the tasks of one service only matter once they fail.
        if (from === to && !proxyEndOf(flow) && failures(flow) === 0 && !flow.policy && !counts.has(key)) continue;
        const known = counts.get(key) ?? [];
        known.push({ at: now, second, node, flow });
        counts.set(key, known);
        hasNewFailure ||= failures(flow) > 0 && !failingSince.has(key) && !worksAgain(known, now);
      }
      return hasNewFailure;
    },
    suspect(node, flows, now) {
      for (const flow of flows.filter(({ to }) => to?.kind !== "name")) {
        const key = keyOf(flow);
        const first = suspicions.get(key) ?? { node, since: now - flow.failingMs };
        if (first.node !== node) continue;
        suspicions.set(key, { ...first, reason: reasonOf(flow), at: now });
        const { from, to, networkId, protocol, port } = flow;
        const empty = Flow.fromPartial({ from, to, networkId, protocol, port });
        counts.set(key, [...(counts.get(key) ?? []), { at: now, second: secondOf(now), node, flow: empty }]);
      }
    },
    all(now) {
      for (const [key, { at }] of suspicions) if (at <= now - SUSPECTED_MS) suspicions.delete(key);
      const records = new Map<string, FlowRecord>();
      for (const [key, known] of counts) {
        const last = known.at(-1)!;
        // The last count is kept: it says what the flow is.
        const kept = known.filter(({ at }) => at > now - WINDOW_MS);
        counts.set(key, kept.length > 0 ? kept : [last]);
        if (last.at > now - IDLE_MS) records.set(key, withSuspicion(recordOf(key, known, now), suspicions.get(key)));
        else counts.delete(key);
      }
      return records;
    },
  };
};

/** A client that was removed, stopped or scaled to 0 tries no more connections. The failures of its last seconds are over. */
const isOver = ({ from, to }: FlowRecord, { service, task, node }: Records): boolean =>
  (from !== "" && !service.get(from)?.desired && !task.get(from)?.isWanted) ||
  (to !== "" && ![service, task, node].some((table) => table.has(to)));

/** @param onAnswer gets the id of the node. Its first answer says that it has begun to count, or can't */
export const readFlows = async (
  { cluster, feed, signal, isCurrent }: SourceContext,
  onAnswer?: (node: string) => void,
): Promise<void> => {
  const rates = createFlowRates();
  const names = createFailingNames();
  const control = await cluster.control();
  const startedAt = cluster.now();
  const stop = feed.beforeNext((now) => {
    feed.replace(
      "flow",
      [...rates.all(now)].filter(([, flow]) => !isOver(flow, feed.records)),
    );
    feed.replace("lookup", names.all(now));
    isCurrent();
  });
  try {
    feed.retain("uncounted", new Set());
    for await (const { nodeId, flows, recent, error, early } of control.flows(FlowsRequest.fromPartial({}), {
      signal,
    })) {
      feed.put("uncounted", nodeId, error === "" ? null : { reason: error });
      if (rates.add(nodeId, flows, cluster.now(), early)) feed.hurry();
      rates.suspect(nodeId, recent, cluster.now());
      // Later lookups are counted.
      names.add(cluster.now() - startedAt < WINDOW_MS ? [...flows, ...recent] : flows, cluster.now());
      onAnswer?.(nodeId);
    }
  } finally {
    stop();
  }
  throw new TswarmError("unavailable", "the managers ended the stream of flows");
};

export const flowsSource: Source = { name: "flows", read: readFlows };
