// Measures loss, and traces a packet that is lost.

import { socketFull } from "#diagnosis/paths/causes/packets/drop-reasons.ts";
import { lossBetweenNodes } from "#diagnosis/paths/causes/packets/wire.ts";
import type { Examination } from "#diagnosis/paths/gather/examination.ts";
import { withLostFlows } from "#diagnosis/paths/gather/flow-loss.ts";
import { backendIn, sendWatched, type Watched } from "#diagnosis/paths/gather/tracing.ts";
import { commonNetworks } from "#diagnosis/paths/model/cluster-view.ts";
import { type Destination, type Measurements, type TraceResult, unmeasured } from "#diagnosis/paths/model/evidence.ts";
import type { Path } from "#diagnosis/paths/model/path.ts";
import { connectionTo, seriesTo } from "#diagnosis/paths/model/probes.ts";
import { isTakenIn } from "#diagnosis/paths/model/traced-flow.ts";
import { driverProperties } from "#net/model/drivers.ts";
import type { ProbeResult } from "#proto/gen/control.ts";

/** A loss of 5 % hits none of these packets in 1 of 470 series. */
export const FAST = { count: 120, intervalMs: 4 } as const;
/** A rate limit that passes these does not hinder a client's single requests. */
const SLOW = { count: 20, intervalMs: 100 } as const;
/** Like a window of a transfer. */
const BURST = { count: 120, intervalMs: 0 } as const;
/** A random loss of this share would have hit the slower series too. */
const BURST_LOSS = 0.1;
/** With less time left, the burst could make a healthy path miss the deadline. */
const BURST_MS = 2_000;
/** Programs get to see datagrams, so there are fewer. */
const DATAGRAMS = { count: 60, intervalMs: 8 } as const;
const HEAVY_LOSS = 0.25;
/** Fewer lost packets without an observed cause are chance. */
const LEAST_LOST = 3;
/** A traced series is long enough to expect this many lost packets. */
const EXPECTED_LOST = 7;

export const isRateLimit = (trace: TraceResult | undefined): boolean => /\b(hash)?limit\b/.test(trace?.rule ?? "");

/** The indexes of the packets that were refused or not answered. */
export const lostIn = ({ series }: ProbeResult): number[] =>
  series?.rttUs.flatMap((us, index) => (us === 0 || series.refused.includes(index) ? index : [])) ?? [];

/** What the lost packets of a traced series mean: some backends fail altogether, or the path loses a share. */
export const explainLost = async (
  path: Path,
  to: Destination,
  watched: Watched,
  lost: readonly number[],
): Promise<Measurements> => {
  const backends = (watched.result.series?.rttUs ?? []).map((_, index) =>
    backendIn(path, watched.seen(index).observations),
  );
  const working = new Set(backends.filter((_, index) => !lost.includes(index)));
  const dead = [...new Set(lost.map((index) => backends[index]))];
  const trace = await watched.trace(lost[0]);
  if (
    working.size > 0 &&
    lost.length >= LEAST_LOST * dead.length &&
    dead.every((task) => task !== undefined && !working.has(task))
  )
    return { failure: { to, backends: dead.flatMap((task) => task ?? []), trace } };
  return { loss: { to, sent: backends.length, lost: lost.length, trace } };
};

const isTunnelled = ({ cluster, client }: Path, { task }: Destination): boolean => {
  if (client.task === undefined || task === undefined || task.nodeId === client.task.nodeId) return false;
  const networks = commonNetworks(cluster, client.task, task);
  return networks.length > 0 && networks.every(({ spec }) => driverProperties(spec?.driver).spansNodes);
};

/** A limit for SYNs or pings spares data. One for the packets of a tunnel hits all traffic between its nodes. */
const tunnelLimit = async (
  exam: Examination,
  path: Path,
  to: Destination,
  passedMs: number,
  waitMs: number,
): Promise<Measurements | undefined> => {
  if (!isTunnelled(path, to) || exam.remainingMs() < BURST_MS) return undefined;
  const [watched] = await sendWatched(exam, path, [to], [seriesTo(path, to, BURST, waitMs)]);
  const lost = lostIn(watched!.result);
  if (lost.length <= BURST_LOSS * BURST.count) return undefined;
  const trace = await watched!.trace(lost[0]);
  if (!lossBetweenNodes.is(trace.problem)) return undefined;
  const problem = {
    ...trace.problem,
    reason: `${trace.problem!.reason}. The rate decides: these were sent at once, and none was lost with pauses of ${passedMs} ms`,
    remedy:
      "Raise the limit of packets per second in the network between the nodes (provider, policer, or protection against UDP floods)",
  };
  return { loss: { to, sent: BURST.count, lost: lost.length, trace: { ...trace, problem } } };
};

/** Repeats a series that has lost packets, under a trace. */
export const confirmLoss = async (
  exam: Examination,
  path: Path,
  to: Destination,
  first: ProbeResult,
  waitMs: number,
): Promise<Measurements> => {
  const before = { sent: first.series?.rttUs.length ?? 0, lost: lostIn(first).length };
  const share = before.lost / before.sent;
  // Traces are costly, so one lost packet is enough, unless it matters which backends lose them.
  const untilLoss = to.task !== undefined || path.allBackends.length < 2;
  const pace =
    share > HEAVY_LOSS
      ? SLOW
      : { count: Math.min(Math.ceil(EXPECTED_LOST / share), FAST.count), intervalMs: 10, untilLoss };
  const [watched] = await sendWatched(exam, path, [to], [seriesTo(path, to, pace, waitMs)]);
  if (watched?.result.series === undefined)
    return before.lost < LEAST_LOST ? {} : { loss: { to, ...before, trace: undefined } };
  const lost = lostIn(watched.result);
  const counted = `${before.lost} of ${before.sent} packets in quick succession to ${to.task?.name ?? to.address} got no answer`;
  const dependsOnRate = lost.length === 0 && before.lost >= LEAST_LOST;
  const limited = dependsOnRate && (await tunnelLimit(exam, path, to, pace.intervalMs, waitMs));
  if (limited) return limited;
  if (lost.length === 0)
    return {
      notes: [
        `${counted}, but all of the next ${watched.result.series.rttUs.length} did${pace === SLOW ? ", at 10 per second" : ""}`,
      ],
    };
  if (
    share === 1 &&
    lost.length === pace.count &&
    (await exam.ask(connectionTo(path, to, waitMs))).outcome === "answered"
  )
    return unmeasured("Loss was not measured: connections open, but single test packets get no answer");
  const found = await explainLost(path, to, watched, lost);
  if (found.loss === undefined) return found;
  const { trace } = found.loss;
  const isLimit = isRateLimit(trace) && (pace !== SLOW || path.to.protocol === "icmp");
  // The series itself has exceeded a limit, or met the queue that the other probes have filled.
  if (isLimit || socketFull.is(trace?.problem)) return { notes: [`${counted}: ${trace?.problem?.reason}`] };
  const loss = { ...found.loss, sent: before.sent + found.loss.sent, lost: before.lost + lost.length };
  return loss.lost >= LEAST_LOST || trace?.problem?.code !== undefined
    ? withLostFlows(exam, watched, { loss })
    : { notes: [counted] };
};

/** A server need not answer a datagram, so only a trace tells whether one was lost. */
export const measureDatagrams = async (
  exam: Examination,
  path: Path,
  to: Destination,
  waitMs: number,
): Promise<Measurements> => {
  const [watched] = await sendWatched(exam, path, [to], [seriesTo(path, to, DATAGRAMS, waitMs)]);
  if (watched?.result.series === undefined) return {};
  const isTaken = (index: number): boolean => {
    const { observations } = watched.seen(index);
    return observations.some(isTakenIn) && !observations.some(({ packet }) => packet?.isAnswer || packet?.icmpError);
  };
  const lost = lostIn(watched.result).filter((index) => !isTaken(index));
  if (lost.length === 0) return {};
  const found = await explainLost(path, to, watched, lost);
  const trace = (found.loss ?? found.failure)?.trace;
  if (trace?.problem?.code === undefined) {
    const isPartial = watched.result.outcome === "answered" && lost.length >= LEAST_LOST;
    const counted = `${lost.length} of ${DATAGRAMS.count} datagrams got no answer in time`;
    if (!trace?.isComplete) return unmeasured(`Loss was not measured: ${counted}, and their trace is incomplete`);
    return isPartial ? unmeasured(`${counted}. They may be lost, or the server may be slow or limit its rate`) : {};
  }
  if (socketFull.is(trace.problem)) return {};
  const isMildLimit = isRateLimit(trace) && DATAGRAMS.count - lost.length >= SLOW.count / 2;
  return isMildLimit ? { notes: [`Datagrams in quick succession are lost: ${trace.problem.reason}`] } : found;
};
