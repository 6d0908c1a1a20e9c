// Decides which conntrack flows are stale. A flow keeps the translation of its first packet. Without cleanup, a client
// that keeps sending UDP from one port would still reach a backend that has been removed, and a connection to a
// container that no longer exists would hang until it times out.
//
// - UDP flows are stale as soon as their target is no longer a backend. So are connections (TCP, SCTP) that it has not
//   answered yet: the client's next attempt reaches another backend.
// - Other connections are stale only once the container is gone. With the flow deleted, another backend refuses them at
//   once.
// - UDP flows to a port of the host that began before the port was published still lead to the host itself, so they are
//   stale when the port becomes published. The same holds in a container that gets or loses a shortcut to it.
// - The host translates and routes a flow by whether it has the destination's address. So when it gains an address, the flows
//   to published ports there are stale. When it loses one, all flows to it are, except for answered connections.
//
// The age of a flow does not matter. This module is pure.

import { contains, splitPrefix } from "#net/model/cidr.ts";
import type { HostNetworks, PublishedPort, Shortcut } from "#net/model/host-networks.ts";

export type KnownFlow = {
  /** IANA number. */
  readonly protocol: number;
  /** The address that the client sent to. */
  readonly destination: string;
  readonly destinationPort: number;
  /** The address that packets are translated to; equal to `destination` when nothing is translated. */
  readonly target: string;
  readonly isAnswered: boolean;
};

export const NUMBERS = { tcp: 6, udp: 17, sctp: 132 } as const;
const hasConnections = (protocol: number): boolean => protocol === NUMBERS.tcp || protocol === NUMBERS.sctp;
export const isConnected = ({ protocol, isAnswered }: KnownFlow): boolean => isAnswered && hasConnections(protocol);

type IsStale = (flow: KnownFlow) => boolean;

/** The valid targets of flows on one network, or of this host's published ports. */
type ValidTargets = {
  readonly isStale: IsStale;
  /**
   * Pairs "virtual address > backend", and addresses of containers that are or were backends. When one of them disappears,
   * flows may be stale.
   */
  readonly known: ReadonlySet<string>;
  /** Published UDP ports, and the addresses that they are on. When one of them is new, flows to it may be stale. */
  readonly datagramPorts: ReadonlySet<string>;
  /** Whether one of these shortcuts is for the flow's destination. */
  readonly hasShortcut?: (flow: KnownFlow) => boolean;
};

/** The valid targets by network id; "" for published ports, and the task id for the shortcuts of a container. */
export type FlowTargets = ReadonlyMap<string, ValidTargets>;

/**
 * The targets that flows may have in this desired state.
 * @param before the result for the previous state. Without it, any container may have been a backend
 */
export const flowTargets = (desired: HostNetworks, before?: FlowTargets): FlowTargets => {
  const alive = new Map(desired.networks.map((network) => [network.id, new Set<string>()]));
  for (const { attachments } of desired.containers)
    for (const { networkId, ipv4, ipv6 } of attachments)
      for (const prefix of [ipv4, ipv6]) if (prefix !== "") alive.get(networkId)?.add(splitPrefix(prefix).address);
  for (const { networkId, ipv4, ipv6 } of desired.remotes)
    for (const address of [ipv4, ipv6]) if (address !== "") alive.get(networkId)?.add(address);
  const targets = new Map<string, ValidTargets>();
  for (const { id, subnets, services } of desired.networks) {
    const addresses = alive.get(id)!;
    const pairs = new Set<string>();
    for (const service of services)
      for (const family of ["ipv4", "ipv6"] as const)
        for (const backend of service.backends) pairs.add(pair(service[family], backend[family]));
    const backends = new Set(services.flatMap((service) => service.backends.flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6])));
    // Shortcuts lead to any container.
    const former = desired.shortcuts?.length ? undefined : before?.get(id)?.known;
    const mayBeTarget = (address: string): boolean =>
      former === undefined || former.has(address) || backends.has(address);
    const isOurs = (address: string): boolean => subnets.some(({ subnet }) => contains(subnet, address));
    targets.set(id, {
      known: new Set([...pairs, ...addresses.values().filter(mayBeTarget)]),
      datagramPorts: new Set(),
      isStale: (flow) =>
        flow.destination !== flow.target &&
        // Programs in the container may translate connections too. Only those within this network are ours.
        isOurs(flow.destination) &&
        isOurs(flow.target) &&
        !(isConnected(flow) ? addresses.has(flow.target) : pairs.has(pair(flow.destination, flow.target))),
    });
  }
  const ingress = desired.networks.find(({ mesh }) => mesh !== undefined);
  const subnets = ingress?.subnets.map(({ subnet }) => subnet) ?? [];
  const relays = new Set(ingress?.mesh?.others.flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6]));
  const ofHost = publishedTargets(desired.published, subnets, alive.get(ingress?.id ?? "") ?? new Set());
  // The other node chooses the backend of a relayed flow.
  targets.set("", {
    ...ofHost,
    datagramPorts: new Set([...ofHost.datagramPorts, ...(desired.hostAddresses ?? [])]),
    isStale: (flow) => !relays.has(flow.target) && ofHost.isStale(flow),
  });
  for (const { taskIds, ports } of desired.shortcuts ?? []) {
    const shared = shortcutTargets(ports, (address) => alive.values().some((addresses) => addresses.has(address)));
    for (const taskId of taskIds) targets.set(taskId, shared);
  }
  return targets;
};

const shortcutTargets = (shortcuts: readonly Shortcut[], isAlive: (address: string) => boolean): ValidTargets => {
  const byPort = Map.groupBy(shortcuts, ({ port }) => port);
  const shortcutOf = (flow: KnownFlow): Shortcut | undefined =>
    byPort
      .get(flow.destinationPort)
      ?.find(({ protocol, addresses }) => NUMBERS[protocol] === flow.protocol && addresses.includes(flow.destination));
  const name = ({ addresses, port, protocol }: Shortcut): string => `${addresses[0]}:${port}/${protocol}`;
  return {
    known: new Set(shortcuts.flatMap((each) => each.backends.map((backend) => pair(name(each), backend)))),
    datagramPorts: new Set(
      shortcuts
        .filter((each) => each.protocol === "udp" && each.backends.length > 0)
        .map(({ addresses, port }) => `${addresses.join()}:${port}`),
    ),
    hasShortcut: (flow) => shortcutOf(flow) !== undefined,
    isStale(flow) {
      const backends = shortcutOf(flow)?.backends;
      if (backends === undefined || backends.includes(flow.target)) return false;
      return !isConnected(flow) || (flow.target !== flow.destination && !isAlive(flow.target));
    },
  };
};

const pair = (destination: string, target: string): string => `${destination} > ${target}`;

/**
 * Usually a container ends its connections itself. One on a lost node can't, so a connection is also stale when its target
 * was on the ingress network and is gone. `subnets` and `alive`: those of the ingress network, and its containers.
 */
const publishedTargets = (
  published: readonly PublishedPort[],
  subnets: readonly string[],
  alive: ReadonlySet<string>,
): ValidTargets => {
  const ports = published.map((port) => ({
    port,
    number: NUMBERS[port.protocol],
    targets: new Set(port.backends.flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6])),
  }));
  const name = ({ protocol, port, hostIp }: PublishedPort): string => `${hostIp}:${port}/${protocol}`;
  const isGone = (target: string): boolean => subnets.some((subnet) => contains(subnet, target)) && !alive.has(target);
  return {
    known: new Set([
      ...ports.flatMap(({ port, targets }) => [...targets].map((target) => pair(name(port), target))),
      ...alive,
    ]),
    datagramPorts: new Set(ports.filter(({ number }) => !hasConnections(number)).map(({ port }) => name(port))),
    isStale: (flow) =>
      ports.some(
        ({ port, number, targets }) =>
          number === flow.protocol &&
          port.port === flow.destinationPort &&
          (port.hostIp === "" || port.hostIp === flow.destination) &&
          (isConnected(flow) ? isGone(flow.target) : !targets.has(flow.target)),
      ),
  };
};

/**
 * The namespaces in which flows may have become stale since `before`, each with the function that recognises them.
 * These are the namespaces of containers on a network that lost a backend or container, and the host's when a published
 * port lost a backend or is new. `before` undefined: the former state is unknown, so all namespaces are returned.
 */
export const staleFlows = (
  desired: HostNetworks,
  targets: FlowTargets,
  before: FlowTargets | undefined,
): Map<string, IsStale> => {
  const changed = new Set<string>();
  for (const [id, { known, datagramPorts }] of targets) {
    const former = before?.get(id);
    if (former === undefined || !includes(known, former.known) || !includes(former.datagramPorts, datagramPorts))
      changed.add(id);
  }
  const found = new Map<string, IsStale>();
  for (const id of before?.keys() ?? []) if (!targets.has(id)) changed.add(id);
  for (const { taskId, netns, attachments } of desired.containers) {
    const ids = [taskId, ...attachments.map(({ networkId }) => networkId)];
    if (netns === "" || !ids.some((id) => changed.has(id))) continue;
    const own = ids.flatMap((id) => targets.get(id) ?? []);
    const hasLostShortcut: IsStale = (flow) =>
      !isConnected(flow) &&
      before?.get(taskId)?.hasShortcut?.(flow) === true &&
      !targets.get(taskId)?.hasShortcut?.(flow);
    found.set(netns, (flow) => hasLostShortcut(flow) || own.some(({ isStale }) => isStale(flow)));
  }
  if (changed.has("") && desired.published.length > 0) found.set("", targets.get("")!.isStale);
  return found;
};

/** Recognises the host's flows to the addresses that it has lost since `before`. Undefined if it has lost none. */
export const flowsToLostAddresses = (
  { hostAddresses }: HostNetworks,
  before: HostNetworks["hostAddresses"] = [],
): IsStale | undefined => {
  const present = new Set(hostAddresses ?? before);
  const lost = before.filter((prefix) => !present.has(prefix));
  if (lost.length === 0) return undefined;
  return (flow) => !isConnected(flow) && lost.some((prefix) => contains(prefix, flow.destination));
};

const includes = (all: ReadonlySet<string>, some: ReadonlySet<string>): boolean => {
  for (const each of some) if (!all.has(each)) return false;
  return true;
};
