// Finds UDP flows of the real client that conntrack still translates as it did earlier. Probes have new ports, and miss them.

import { staleConntrack, translationOf } from "#diagnosis/paths/causes/packets/conntrack.ts";
import type { Examination } from "#diagnosis/paths/gather/examination.ts";
import { resultWith, sendWatched, type Watched } from "#diagnosis/paths/gather/tracing.ts";
import { addressesOfTask } from "#diagnosis/paths/model/cluster-view.ts";
import type { Destination, Measurements } from "#diagnosis/paths/model/evidence.ts";
import { together, unmeasured } from "#diagnosis/paths/model/evidence.ts";
import { namespaceOf } from "#diagnosis/paths/model/namespace.ts";
import type { Path } from "#diagnosis/paths/model/path.ts";
import { seriesTo } from "#diagnosis/paths/model/probes.ts";
import { isComplete } from "#diagnosis/paths/model/traced-flow.ts";
import { FIRST_PROBE_PORT } from "#net/model/probe-ports.ts";
import type { TrackedFlow } from "#proto/gen/claims.ts";
import { ProbeKind } from "#proto/gen/control.ts";
import type { Observation } from "#proto/gen/trace.ts";

/** By default, Linux chooses no lower port for a client. */
const FIRST_EPHEMERAL_PORT = 32_768;
/** These new flows show the translations among which a rule chooses. */
const SAMPLE = { count: 32, intervalMs: 2 } as const;

/** The flows with a translation that no flow from these new ports has got. One that was answered may still work, unless it has none. */
const staleAmong = (
  path: Path,
  { packet }: Observation,
  flows: readonly TrackedFlow[],
  firstPort: number,
  count: number,
) => {
  const fresh = flows.filter(({ clientPort }) => clientPort >= firstPort && clientPort < firstPort + count);
  const backends = new Set(path.allBackends.flatMap(addressesOfTask));
  const isAlike = (a: TrackedFlow, b: TrackedFlow): boolean =>
    translationOf(a) === translationOf(b) ||
    (a.destination !== b.destination && a.port === b.port && backends.has(a.destination));
  const isStale = (flow: TrackedFlow): boolean =>
    (!flow.answered || (flow.destination === packet!.destination && backends.has(fresh[0]!.destination))) &&
    flow.clientPort < FIRST_PROBE_PORT &&
    !fresh.some((each) => isAlike(flow, each));
  return { fresh: fresh[0], stale: fresh.length === 0 ? [] : flows.filter(isStale) };
};

/** @param entry the request of a probe, as it enters a namespace */
const flowsLike = async (exam: Examination, { cluster }: Path, entry: Observation): Promise<TrackedFlow[]> => {
  const at = namespaceOf(cluster, entry.nodeId, entry.place);
  const { source, destination, destinationPort: port } = entry.packet!;
  return (await exam.ask(at.query(ProbeKind.PROBE_CONNTRACK, { source, destination, port }))).tracked?.flows ?? [];
};

/** Compares the flows from these ports with many new ones. */
const confirmStale = async (
  exam: Examination,
  path: Path,
  to: Destination,
  entry: Observation,
  suspects: readonly number[],
): Promise<Measurements> => {
  if (suspects.length === 0) return {};
  const { tracked } = await exam.ask({ ...path.client.sender, kind: ProbeKind.PROBE_CONNTRACK });
  // A client does not return to a port that the kernel has chosen, once it has closed the socket.
  const used = suspects.filter((port) => port < FIRST_EPHEMERAL_PORT || tracked?.openPorts.includes(port));
  if (used.length === 0) return {};
  const [sample] = await sendWatched(exam, path, [to], [seriesTo(path, to, SAMPLE, 50)]);
  const { fresh, stale } = staleAmong(
    path,
    entry,
    await flowsLike(exam, path, entry),
    sample!.probe.sourcePort ?? 0,
    SAMPLE.count,
  );
  const stuck = stale.find(({ clientPort }) => used.includes(clientPort));
  if (stuck === undefined) return {};
  const at = namespaceOf(path.cluster, entry.nodeId, entry.place);
  const trace = resultWith(staleConntrack(at, entry.packet!, path.client.name, stuck, fresh!));
  return { failure: { to, trace } };
};

/** Looks into each namespace that a probe has entered. */
export const examineStaleFlows = async (
  exam: Examination,
  path: Path,
  to: Destination,
  probe: Watched,
): Promise<Measurements> => {
  const request = probe
    .seen()
    .observations.filter(
      ({ packet, event }) =>
        event?.$case === "hook" && packet?.isAnswer === false && !packet.tunnel && !packet.icmpError,
    );
  const own = request.find(({ nodeId }) => nodeId === path.client.node?.id)?.packet?.source;
  const entries = [...Map.groupBy(request, ({ nodeId, place }) => `${nodeId} ${place?.id}`).values()].map(
    ([first]) => first!,
  );
  const tables = await Promise.all(
    entries.map(async (entry) => ({ entry, flows: await flowsLike(exam, path, entry) })),
  );
  // Behind masquerading, other clients have the same address.
  const ownFlows = tables.flatMap(({ entry, flows }) => (entry.packet?.source === own ? flows : []));
  const ownPorts = new Set(ownFlows.map(({ clientPort }) => clientPort));
  const found = tables.map(({ entry, flows }) => {
    const ports = staleAmong(path, entry, flows, entry.packet!.sourcePort, 1).stale.map(({ clientPort }) => clientPort);
    return confirmStale(
      exam,
      path,
      to,
      entry,
      ports.filter((port) => ownPorts.has(port)),
    );
  });
  const gap = isComplete(probe.seen()) ? {} : unmeasured("Stale flows may be missed, because the trace is incomplete");
  return together(...(await Promise.all(found)), gap);
};
