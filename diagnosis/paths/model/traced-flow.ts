// The traced packets of one connection. Where a packet has ended decides what else is worth reading, so the causes ask this
// object for further evidence when they need it.
import type { ClusterView } from "#diagnosis/paths/model/cluster-view.ts";
import { type KernelState, kernelStateOf } from "#diagnosis/paths/model/kernel-state.ts";
import type { Namespace } from "#diagnosis/paths/model/namespace.ts";
import { type Events, type PacketTrace, tracesOf } from "#diagnosis/paths/model/packet-trace.ts";
import { type Probe, ProbeKind, type ProbeResult } from "#proto/gen/control.ts";
import { StationQuery } from "#proto/gen/station.ts";
import type { Observation, RuleMatch, TracedNamespace, TraceReady } from "#proto/gen/trace.ts";
import type { Protocol } from "#specs/network/target.ts";

/** With `error` or `truncated`, the absence of an observation on this node proves nothing. */
export type TracedNode = { readonly ready?: TraceReady; readonly error?: string; readonly truncated: boolean };

export type Traced = {
  /** Those of one node are in their order. */
  readonly observations: readonly Observation[];
  readonly nodes: ReadonlyMap<string, TracedNode>;
  /** Why the managers could not trace. */
  readonly error?: string;
};

/** Whether all nodes have reported all that they saw. */
export const isComplete = ({ error, nodes }: Traced): boolean =>
  error === undefined && nodes.values().every((node) => !node.error && !node.truncated);

/** The observation of another program's rule that has dropped or rejected a packet. */
export const stoppingRule = (observations: readonly Observation[]): Observation | undefined =>
  observations.find(
    ({ event }) => event?.$case === "rule" && !event.value.isOwn && ["drop", "reject"].includes(event.value.action),
  );

/** Whether a namespace has taken the flow's own packet, whole and past its rules. */
export const isTakenIn = ({ event, packet }: Observation): boolean =>
  event?.$case === "hook" &&
  event.value.hook === "input" &&
  event.value.passed &&
  !packet?.tunnel &&
  !packet?.icmpError &&
  !packet?.fragment;

export type Ask = (probe: Partial<Probe>) => Promise<ProbeResult>;

/** What is known about the connection without its trace. */
export type Connection = {
  /** Undefined for a client outside of the cluster. */
  readonly client: Namespace | undefined;
  readonly protocol: Protocol;
  readonly address: string;
  readonly port: number;
  /** Of the probe. Empty for a real client. With "answered", no problem is looked for. */
  readonly outcome: string;
  readonly errno?: string | undefined;
  /** The user of the client's socket. */
  readonly uid?: number | undefined;
  /** Other probes on the same path were answered. */
  readonly isPartial?: boolean | undefined;
};

export type TracedFlow = Connection & {
  readonly cluster: ClusterView;
  readonly traced: Traced;
  /** Of all packets of the flow, also of ICMP errors. */
  readonly traces: readonly PacketTrace[];
  /** The same without ICMP errors. The first is the request. */
  readonly packets: readonly PacketTrace[];
  /** Sends equal probes only once. */
  readonly ask: Ask;
  read(at: Namespace, kind: ProbeKind, query?: Partial<StationQuery>): Promise<ProbeResult>;
  /** Undefined if the node does not answer. */
  stateOf(at: Namespace, query: Partial<StationQuery>): Promise<KernelState | undefined>;
  /** The packet as it was when a namespace chose its route. */
  queryOf(hop: PacketTrace): StationQuery;
  stateAt(hop: PacketTrace): Promise<KernelState | undefined>;
  /** Undefined unless the absence of an observation there means that the packet was not there. */
  fullyTraced(at: Namespace): TracedNamespace | undefined;
};

/** The last rule of another program that has set the mark of the packet, and not only something of its connection. */
export const markingRule = (hop: Events): RuleMatch | undefined =>
  hop.findLast(({ rule }) => rule?.action === "mark" && !rule.isOwn && /^$|meta mark set|MARK/.test(rule.text))?.rule;

/** A packet that ends inside a hook is not seen with its new mark, which only the rule's text has. */
const markSetIn = (hop: Events): number =>
  Number(/mark set .*?(0x[0-9a-f]+)(?!.*0x)/.exec(markingRule(hop)?.text ?? "")?.[1] ?? 0);

const queryOf = (hop: PacketTrace, uid = 0): StationQuery => {
  const routed = hop.findLast(({ hook }) => hook?.passed && ["prerouting", "output"].includes(hook.hook));
  const { packet, header, hook } = routed ?? hop.at(-1)!;
  const sightings = hop.filter(({ sighting }) => sighting);
  const inLink = sightings.findLast(({ sighting }) => !sighting!.outgoing)?.sighting?.link ?? "";
  const links = hop.flatMap((event) => event.sighting?.link || event.hook?.outLink || event.drop?.link || []);
  return StationQuery.fromPartial({
    ...header,
    inLink: hook?.hook === "output" || inLink === "lo" ? "" : inLink,
    mark: hook?.passed ? hook.mark : markSetIn(hop),
    uid: inLink === "" && !packet.isAnswer && !packet.tunnel ? uid : 0,
    links: [...new Set(links)],
    mac: sightings.at(-1)?.packet.destinationMac ?? "",
  });
};

/** `traced` has the observations of this flow only. */
export const tracedFlowOf = (cluster: ClusterView, connection: Connection, traced: Traced, send: Ask): TracedFlow => {
  const results = new Map<string, Promise<ProbeResult>>();
  const traces = tracesOf(cluster, traced.observations);
  const flow: TracedFlow = {
    ...connection,
    ...{ cluster, traced, traces, packets: traces.filter(({ first }) => first.packet.icmpError === undefined) },
    ask(probe) {
      const key = JSON.stringify(probe);
      return results.get(key) ?? results.set(key, send(probe)).get(key)!;
    },
    read: (at, kind, query = {}) => flow.ask(at.query(kind, query)),
    async stateOf(at, query) {
      const { station } = await flow.read(at, ProbeKind.PROBE_STATION, query);
      return station && kernelStateOf(at, station);
    },
    queryOf: (hop) => queryOf(hop, connection.uid),
    stateAt: (hop) => flow.stateOf(hop.first.at, flow.queryOf(hop)),
    fullyTraced(at) {
      const node = traced.nodes.get(at.nodeId);
      if (node === undefined || node.error !== undefined || node.truncated) return undefined;
      return node.ready?.namespaces.find(({ place }) => place?.id === at.id);
    },
  };
  return flow;
};
