// Converts what the guarded links have counted between addresses to flows between services. Pure.
import { addressKey } from "#net/flows/counts.ts";
import type { Denial } from "#net/policy/types.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import type { ResolvedName } from "#node-agent/network/flows/attribution.ts";
import { OUTSIDE, ownersOf, PROXY } from "#node-agent/network/flows/owners.ts";
import { Flow, type FlowEnd } from "#proto/gen/control.ts";
import { type PortConfig, PortProtocol, type Task } from "#proto/gen/types.ts";
import { flowProtocol } from "#proto/model/flow-sums.ts";
import { isProxyPort } from "#proto/model/route.ts";
import { workloadIdOf } from "#specs/policy/workload.ts";

export type EndFinder = (networkId: string, address: string) => FlowEnd;

const workloadEnd = (id: string): FlowEnd => ({ kind: "service", id, name: "" });

export const endsIn = (view: View, nodeAddress: string, transitRange?: string): EndFinder => {
  const ownerOf = ownersOf(view, nodeAddress, transitRange);
  const ends = new Map<string, FlowEnd>();
  for (const { networkId, workloadId, ipv4, ipv6 } of view.owners.values())
    for (const address of [ipv4, ipv6].filter(Boolean))
      ends.set(networkId + addressKey(address), workloadEnd(workloadId));
  return (networkId, address) => {
    const key = addressKey(address);
    return ends.get(networkId + key) ?? (ownerOf(key) ?? OUTSIDE).end;
  };
};

const PROTOCOLS: Readonly<Record<string, PortProtocol>> = { tcp: PortProtocol.TCP, udp: PortProtocol.UDP };

export const flowOfDenial = (denial: Denial, task: Task, other: FlowEnd, resolvedName: ResolvedName): Flow => {
  const { link, direction, client, server, protocol, port, isAudited, count } = denial;
  const own = workloadEnd(workloadIdOf(task));
  const [from, to] = direction === "out" ? [own, other] : [other, own];
  return Flow.fromPartial({
    from,
    to: to.kind === "outside" ? { ...to, host: resolvedName(task.id, addressKey(server)) || server } : to,
    networkId: link.network,
    ...(PROTOCOLS[protocol] ? { protocol: PROTOCOLS[protocol] } : { otherProtocol: protocol }),
    port,
    [isAudited ? "audited" : "denied"]: count,
    policy: { client, server },
  });
};

/** Rules name the proxy or the workload behind a published port, and the port of its container. */
export const behindPublishedPort = ({ published, portOwners, nodes, routes }: View, flow: Flow): Flow => {
  if (flow.to?.kind !== "node" || flow.to.id === PROXY.end.id) return flow;
  if (routes.size > 0 && isProxyPort(flowProtocol(flow), flow.port)) return { ...flow, to: PROXY.end };
  const { client = "", server = flow.to.id } = flow.policy ?? {};
  const isAddressed = (port: PortConfig): boolean =>
    port.published === flow.port && (port.protocol || PortProtocol.TCP) === flow.protocol;
  const owners = [
    ...portOwners.values().filter(({ nodeId }) => nodeId === server || nodes.get(nodeId)?.addresses.includes(server)),
    ...published.values().map(({ serviceId, ports }) => ({ workloadId: serviceId, ports })),
  ];
  const owner = owners.find(({ ports }) => ports.some(isAddressed));
  if (owner === undefined) return flow;
  const port = owner.ports.find(isAddressed)!.target;
  return Flow.fromPartial({ ...flow, to: workloadEnd(owner.workloadId), port, policy: { client } });
};
