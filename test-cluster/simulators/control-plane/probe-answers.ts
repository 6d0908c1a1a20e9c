// What the probes that a manager asks for find in the simulated world. The agents of their targets play no part: only
// links, power, containers, and the view that each host's kernel was last given.
import type { Clock } from "#base/clock.ts";
import type { Prober } from "#node-agent/api/streams/stream-context.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import { type Probe, ProbeKind, ProbeResult } from "#proto/gen/control.ts";
import type { Endpoint } from "#proto/gen/dispatcher.ts";
import { isProxyId } from "#proto/model/route.ts";

const DEFAULT_TIMEOUT_MS = 2_000;
const ROUND_TRIP_MS = 1;

type ProbedHost = {
  readonly nodeId: string;
  readonly name: string;
  readonly address: string;
  readonly poweredOff: boolean;
  readonly kernelView: View;
  readonly attachedTasks: ReadonlyMap<string, unknown>;
  readonly blockedProbes: ReadonlySet<string>;
  runs(taskId: string): boolean;
  reaches(other: ProbedHost): boolean;
};

type Outcome = "answered" | "refused" | "timeout" | "failed";

const endpointsOf = (host: ProbedHost): Endpoint[] => [...host.kernelView.endpoints.values()];

/** The endpoints from which the probe can be sent. Undefined for the namespace of the host. */
const sourcesOf = (from: ProbedHost, { taskId, station }: Probe): Endpoint[] | undefined => {
  const ofNode = (): Endpoint[] => endpointsOf(from).filter(({ nodeId }) => nodeId === from.nodeId);
  if (station?.vni)
    return ofNode().filter(({ networkId }) => from.kernelView.networks.get(networkId)?.vni === station.vni);
  if (isProxyId(taskId)) return ofNode();
  if (taskId === "") return undefined;
  return from.runs(taskId) ? endpointsOf(from).filter((endpoint) => endpoint.taskId === taskId) : [];
};

const hasAddress = (endpoint: Endpoint, address: string): boolean => [endpoint.ipv4, endpoint.ipv6].includes(address);

/** Overlays learn nothing from packets, so a host answers only the endpoints of its view. */
const knows = (host: ProbedHost, { networkId, ipv4, ipv6, vtep }: Endpoint): boolean =>
  endpointsOf(host).some((it) => it.networkId === networkId && it.vtep === vtep && hasAddress(it, ipv4 || ipv6));

const outcomeAt = (to: ProbedHost, { taskId, nodeId }: Endpoint, kind: ProbeKind): Outcome => {
  if (taskId === "" ? nodeId !== to.nodeId : !to.attachedTasks.has(taskId)) return "timeout";
  // A namespace outlives its container until the agent detaches it.
  return kind === ProbeKind.PROBE_PING || to.runs(taskId) ? "answered" : "refused";
};

const outcomeOf = (from: ProbedHost, hosts: readonly ProbedHost[], probe: Probe): Outcome => {
  const { kind, target } = probe;
  if (kind !== ProbeKind.PROBE_PING && kind !== ProbeKind.PROBE_TCP) return "failed";
  const reachable = (addr: string) => hosts.find((host) => host.address === addr && from.reaches(host));
  const sources = sourcesOf(from, probe);
  if (sources === undefined) {
    if (reachable(target) === undefined) return "timeout";
    if (kind === ProbeKind.PROBE_TCP) return "refused";
    return from.blockedProbes.has(target) ? "timeout" : "answered";
  }
  if (sources.length === 0) return "failed";
  for (const source of sources) {
    const endpoint = endpointsOf(from).find((it) => it.networkId === source.networkId && hasAddress(it, target));
    const to = endpoint && reachable(endpoint.vtep || from.address);
    if (endpoint !== undefined && to !== undefined && knows(to, source)) return outcomeAt(to, endpoint, kind);
  }
  return "timeout";
};

export const simulatedProber = (from: ProbedHost, hosts: () => readonly ProbedHost[], clock: Clock): Prober => ({
  async serve({ probes }, out) {
    const answer = async (probe: Probe, index: number): Promise<void> => {
      const outcome = outcomeOf(from, hosts(), probe);
      const ms = outcome === "timeout" ? probe.timeoutMs || DEFAULT_TIMEOUT_MS : ROUND_TRIP_MS;
      await new Promise<void>((resolve) => clock.after(ms, resolve));
      out.push({ frame: { $case: "probe", value: ProbeResult.fromPartial({ index, outcome }) } });
    };
    await Promise.all(probes.map(answer));
  },
});
