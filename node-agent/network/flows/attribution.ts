// Converts the packets that the kernel has counted between addresses to flows between services. Pure.
//
// Both ends of a connection between containers are counted, often on two nodes. Only the server's end reports it, because
// it sees the addresses before any translation. The client's end reports the attempts that have failed: some of these
// never reach the server. If the other end is no container, this end reports everything.

import { PROTOCOLS } from "#net/codec/packet.ts";
import { addressOfKey, type FlowCount } from "#net/flows/counts.ts";
import type { FailedLookup } from "#node-agent/network/flows/failed-lookups.ts";
import type { Owner } from "#node-agent/network/flows/owners.ts";
import { Flow } from "#proto/gen/control.ts";
import { PortProtocol, type Task } from "#proto/gen/types.ts";
import { CLOSED_PORT } from "#proto/model/silent-path.ts";

/** The name under which a task has learned an address, as returned by `addressKey`. */
export type ResolvedName = (taskId: string, address: string) => string | undefined;

/** Returns undefined if the flow is reported by its other end, or does not concern a container of this node. */
export const flowOf = (
  count: FlowCount,
  ownerOf: (address: string) => Owner | undefined,
  resolvedName?: ResolvedName,
): Flow | undefined => {
  const local = ownerOf(count.local);
  const remote = ownerOf(count.remote);
  if (local?.localTask === undefined || remote === undefined) return undefined;
  const { port, protocol, serves, refused, unanswered, connections, rttUs } = count;
  // With cgroup v1, the agent's probes of containers that ignore pings are counted too.
  if (!serves && port === CLOSED_PORT && remote.networkId !== "") return undefined;
  const [client, server] = serves ? [remote, local] : [local, remote];
  const flow: Partial<Flow> = {
    from: client.end,
    to: server.end,
    networkId: local.networkId,
    protocol: protocol === PROTOCOLS.udp ? PortProtocol.UDP : PortProtocol.TCP,
    port,
    refused,
    unanswered,
  };
  if (server.end.kind === "outside")
    flow.to = { ...server.end, host: resolvedName?.(local.localTask, count.remote) || addressOfKey(count.remote) };
  const isReportedByServer = !serves && remote.networkId !== "";
  if (isReportedByServer) return refused + unanswered > 0 ? Flow.fromPartial(flow) : undefined;
  const [sent, received] = serves ? [count.in, count.out] : [count.out, count.in];
  return Flow.fromPartial({
    ...flow,
    connections,
    sentPackets: sent.packets,
    sentBytes: sent.bytes,
    receivedPackets: received.packets,
    receivedBytes: received.bytes,
    rttUs,
  });
};

export const DNS_PORT = 53;

/** The other end of a lookup that has failed is the name. */
export const flowOfLookup = (
  { name, count, failingMs }: Pick<FailedLookup, "name" | "count" | "failingMs">,
  { id, serviceId }: Task,
): Flow =>
  Flow.fromPartial({
    from: { kind: "service", id: serviceId || id },
    to: { kind: "name", id: name },
    protocol: PortProtocol.UDP,
    port: DNS_PORT,
    unresolved: count,
    failingMs,
  });
