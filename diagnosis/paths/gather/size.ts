// Finds paths on which large packets vanish, and traces one.

import { wrongRoute } from "#diagnosis/paths/causes/packets/routing.ts";
import type { Examination } from "#diagnosis/paths/gather/examination.ts";
import { sendWatched } from "#diagnosis/paths/gather/tracing.ts";
import { addressOn, commonNetworks, nodeOf } from "#diagnosis/paths/model/cluster-view.ts";
import type { BlackHole, Destination, Evidence, TraceResult } from "#diagnosis/paths/model/evidence.ts";
import { attemptAt } from "#diagnosis/paths/model/evidence.ts";
import type { Path } from "#diagnosis/paths/model/path.ts";
import { seriesTo, waitFor } from "#diagnosis/paths/model/probes.ts";
import { type Probe, ProbeKind, type ProbeResult } from "#proto/gen/control.ts";
import type { Task } from "#proto/gen/types.ts";
import { CLOSED_PORT } from "#proto/model/silent-path.ts";
import { addressBetween } from "#proto/model/tunnel.ts";

const SEARCH_MS = 2_000;
const MESH_PACKETS = 24;
const MESH_WAIT_MS = 300;

export const isBlackHole = (result: ProbeResult | undefined): boolean =>
  result?.outcome === "timeout" && result.bytes > 0;

/** A probe between the two nodes that the packets to a backend pass. Undefined if they stay on one. */
export const betweenNodes = (path: Path, backend: Task | undefined, kind: ProbeKind): Partial<Probe> | undefined => {
  const [near, far] = [path.entry, backend && nodeOf(path.cluster, backend)];
  return near && far && near.id !== far.id ? { nodeId: near.id, kind, target: addressBetween(near, far) } : undefined;
};

/** A black hole, and the probe that has found it. */
export type Sounding = { readonly blackHole: BlackHole; readonly probe: Partial<Probe> };

/** TCP agrees on a size that suits both ends, so it may work where large pings are lost. Its own packets decide then. */
export const soundSize = async (
  exam: Examination,
  evidence: Evidence,
  to: Destination,
): Promise<Sounding | undefined> => {
  const { path } = evidence;
  const { cluster, client } = path;
  const found = (probe: Partial<Probe>, { bytes, mtu }: ProbeResult, isReturn = false): Sounding => ({
    probe,
    blackHole: { to, isReturn, bytes, mtu },
  });
  const pinged = attemptAt(evidence, to).size;
  const byPings = isBlackHole(pinged) ? found(seriesTo(path, to, { carrier: "icmp" }, 0), pinged!) : undefined;
  if (path.to.protocol !== "tcp" && (pinged?.bytes ?? 0) > 0) return byPings;
  const forth = seriesTo(path, { ...to, port: to.port || CLOSED_PORT }, { carrier: "syn", findMtu: true }, SEARCH_MS);
  const own = client.task && to.task && addressOn(client.task, commonNetworks(cluster, client.task, to.task));
  const back = own === undefined ? [] : [{ ...forth, taskId: to.task!.id, target: own, port: CLOSED_PORT }];
  const [there, home] = await exam.send([forth, ...back]);
  attemptAt(evidence, to).segmentSize = there;
  if (isBlackHole(there)) return found(forth, there!);
  const agreed = there!.bytes || Number.POSITIVE_INFINITY;
  if (isBlackHole(home) && home!.bytes < agreed) return found(back[0]!, home!, true);
  const isCleared = there!.bytes > 0 && ((home?.bytes ?? 0) > 0 || (pinged?.bytes ?? 0) >= agreed);
  return isCleared ? undefined : byPings;
};

/**
 * Behind a published port, each packet goes to another backend, so one that passes hides a hole. The nodes therefore
 * measure the paths to the backends' nodes.
 */
export const soundMesh = async (
  exam: Examination,
  path: Path,
  to: Destination,
  backends: readonly Task[],
): Promise<Sounding | undefined> => {
  if (path.published === undefined || path.to.protocol !== "tcp" || backends.length < 2) return undefined;
  const probes = backends.flatMap((task) => betweenNodes(path, task, ProbeKind.PROBE_PATH_MTU) ?? []);
  const narrow = (await exam.send(probes)).findIndex(isBlackHole);
  if (narrow < 0) return undefined;
  const [underlay, small] = await exam.send([
    probes[narrow]!,
    seriesTo(path, to, { count: MESH_PACKETS }, MESH_WAIT_MS),
  ]);
  const probe = seriesTo(path, to, { count: MESH_PACKETS, bytes: small!.mtu }, MESH_WAIT_MS);
  const isLost = (await exam.ask(probe)).series?.rttUs.includes(0) && !small!.series?.rttUs.includes(0);
  const overhead = underlay!.mtu - small!.mtu;
  return isLost && isBlackHole(underlay)
    ? { probe, blackHole: { to, isReturn: false, bytes: underlay!.bytes - overhead, mtu: small!.mtu } }
    : undefined;
};

/** The answer to a ping is as large as its request, so only a trace tells which of them is lost. */
const isAnswerLost = (trace: TraceResult | undefined): boolean | undefined => {
  if (trace?.stations.some(({ direction }) => direction === "answer")) return true;
  return trace?.problem?.code === undefined || wrongRoute.is(trace.problem) ? undefined : false;
};

export const locateBlackHole = async (
  exam: Examination,
  evidence: Evidence,
  { blackHole, probe }: Sounding,
): Promise<BlackHole> => {
  const { path } = evidence;
  const series = { ...probe.series!, findMtu: false, count: probe.series!.count || 1, bytes: blackHole.mtu };
  const [watched] = await sendWatched(
    exam,
    path,
    [blackHole.to],
    [{ ...probe, series, timeoutMs: waitFor(evidence, blackHole.to) }],
  );
  const lost = watched!.result.series?.rttUs.indexOf(0) ?? -1;
  const trace = lost < 0 ? undefined : await watched!.trace(lost);
  const task = blackHole.to.task ?? trace?.backend;
  const between = betweenNodes(path, task, ProbeKind.PROBE_PATH_MTU);
  const underlay = between && (await exam.ask(between));
  return {
    ...blackHole,
    ...(series.carrier === "icmp" && { isReturn: isAnswerLost(trace) }),
    to: { ...blackHole.to, ...(task && { task }) },
    trace,
    underlayBytes: isBlackHole(underlay) ? underlay!.bytes : undefined,
  };
};
