// Tells a container that is out of reach from one that only ignores pings, with connections.

import { TswarmError } from "#base/errors.ts";
import type { Control } from "#client/connection.ts";
import { readCluster } from "#diagnosis/paths/gather/read-cluster.ts";
import { sendProbes } from "#diagnosis/paths/gather/send-probes.ts";
import { addressOn, type ClusterView, commonNetworks } from "#diagnosis/paths/model/cluster-view.ts";
import { unlessForbidden } from "#diagnosis/sources/sources.ts";
import { uncounted } from "#diagnosis/sources/uncounted-probes.ts";
import { isLoopback } from "#net/model/cidr.ts";
import { type DoctorResponse, type Probe, ProbeKind } from "#proto/gen/control.ts";
import { Series } from "#proto/gen/series.ts";
import { PortProtocol, type Task } from "#proto/gen/types.ts";
import type { Drift } from "#proto/model/drift.ts";
import { objectName } from "#proto/model/object-names.ts";
import { CLOSED_PORT, isSignOfLife } from "#proto/model/silent-path.ts";
import { isStarted } from "#proto/model/task.ts";
import { hasNodeAddress } from "#proto/model/tunnel.ts";

const TIMEOUT_MS = 700;
const MAX_PORTS = 3;

/** `client` and `server` are ids of tasks. */
export type UnansweredPing = Readonly<Record<"client" | "server" | "address" | "outcome", string>>;

/** The first TCP ports on which each of these tasks listens for others. */
export const listeningPorts = async (control: Control, tasks: readonly string[]): Promise<number[][]> => {
  const probes = tasks.map((taskId) => ({ taskId, kind: ProbeKind.PROBE_SOCKETS, timeoutMs: TIMEOUT_MS }));
  return (await sendProbes(control, probes)).map(({ sockets }) => {
    const open = sockets.filter(
      ({ protocol, address, remote }) => protocol === PortProtocol.TCP && remote === "" && !isLoopback(address),
    );
    return [...new Set(open.map(({ port }) => port))].sort((a, b) => a - b).slice(0, MAX_PORTS);
  });
};

const connectTo = ({ client, address }: UnansweredPing, port: number): Partial<Probe> => ({
  taskId: client,
  kind: ProbeKind.PROBE_TCP,
  target: address,
  port,
  timeoutMs: TIMEOUT_MS,
});

/**
 * Whether each connection would open. Only its SYN is sent, because servers such as MySQL block a client after many connections
 * without a login.
 */
const wouldOpen = async (control: Control, connections: readonly Partial<Probe>[]): Promise<boolean[]> => {
  const syn = { kind: ProbeKind.PROBE_SERIES, series: Series.fromPartial({ carrier: "syn", count: 1 }) };
  const offers = await sendProbes(
    control,
    connections.map((probe) => ({ ...probe, ...syn })),
  );
  return offers.map(
    ({ series, denied }) => series !== undefined && !denied && series.rttUs[0]! > 0 && series.refused.length === 0,
  );
};

/** Returns the pings whose paths work for TCP. Open ports are tried only if a closed one proves nothing. */
export const ignoredPings = async <P extends UnansweredPing>(
  control: Control,
  pings: readonly P[],
): Promise<Set<P>> => {
  const [closed, ports] = await Promise.all([
    sendProbes(
      control,
      pings.map((ping) => uncounted(connectTo(ping, CLOSED_PORT))),
    ),
    listeningPorts(
      control,
      pings.map(({ server }) => server),
    ),
  ]);
  // A firewall that has rejected the ping may have sent the refusal too.
  const ignored = new Set(
    pings.filter(({ outcome }, i) => isSignOfLife(closed[i]!) && (outcome === "timeout" || ports[i]!.length === 0)),
  );
  const attempts = pings.flatMap((ping, i) => (ignored.has(ping) ? [] : ports[i]!.map((port) => ({ ping, port }))));
  const isOpen = await wouldOpen(
    control,
    attempts.map(({ ping, port }) => connectTo(ping, port)),
  );
  for (const [i, { ping }] of attempts.entries()) if (isOpen[i]) ignored.add(ping);
  return ignored;
};

/** The ping that a node has reported. It knows some containers only by the names of their services. */
const reportedPing = (cluster: ClusterView, nodeId: string, drift: Drift): UnansweredPing | undefined => {
  const { path, network } = drift;
  if (path === undefined) return undefined;
  const peer = cluster.nodes.find((node) => hasNodeAddress(node, path.node))?.id;
  const named = (name: string): Task[] =>
    cluster.tasks.filter((task) => isStarted(task) && (task.name === name || task.serviceName === name));
  const client = named(path.from).find((task) => task.nodeId === nodeId);
  const server = named(path.to).find((task) => (peer ? task.nodeId === peer : task.nodeId !== nodeId));
  if (client === undefined || server === undefined) return undefined;
  const common = commonNetworks(cluster, client, server).filter((each) => !network || objectName(each) === network);
  const address = addressOn(server, common);
  return address ? { client: client.id, server: server.id, address, outcome: "timeout" } : undefined;
};

/**
 * Returns a function that removes the containers that only ignore pings from the answer of a doctor. Nodes don't know the open
 * ports of other nodes' containers. If these can't be tried, as for viewers, the answer stays as it is.
 * @param onError gets all errors but the refusal of a viewer
 */
export const pingFilter = (
  control: Control,
  onError: (error: unknown) => void,
): ((answer: DoctorResponse) => Promise<DoctorResponse>) => {
  let view: Promise<ClusterView> | undefined;
  const filter = async (answer: DoctorResponse): Promise<DoctorResponse> => {
    if (!answer.findings.some(({ kind }) => kind === "path")) return answer;
    const cluster = await (view ??= readCluster(control));
    const pings = answer.findings.map((drift) => reportedPing(cluster, answer.nodeId, drift));
    const ignored = await ignoredPings(
      control,
      pings.filter((ping) => ping !== undefined),
    );
    return { ...answer, findings: answer.findings.filter((_, i) => !ignored.has(pings[i]!)) };
  };
  return async (answer) => (await unlessForbidden(filter(answer)).catch((error) => void onError(error))) ?? answer;
};

/** The warning for an error of `pingFilter`. */
export const pingWarning = (error: unknown): string =>
  `could not test whether the silent containers only ignore pings: ${TswarmError.from(error).message}`;
