// The reachability grid: what must be open on every host, and what must stay closed. It is the same for all profiles.
import { isIP } from "node:net";
import type { Probe } from "#test-cluster/release/hosts/client.ts";
import {
  type Addresses,
  BACK_END_LINK,
  DENIED_PORT,
  INTERNET,
  OUTSIDE_NAME,
  type Peer,
  type Place,
  SERVER_PORT,
} from "#test-cluster/release/hosts/outside.ts";
import { has } from "#test-cluster/release/hosts/profiles.ts";
import type { Site } from "#test-cluster/release/hosts/site.ts";
import {
  overlayHasIpv6,
  PORTS,
  type PortName,
  publishedPort,
  type Role,
  serviceOf,
  WEB_PORT,
} from "#test-cluster/release/hosts/stack.ts";

export type Cell = {
  readonly from: Place;
  readonly to: string;
  readonly probe: Probe;
  /** The first words of the answer: the server, and then the client's address if it must be kept. None if it is closed. */
  readonly answer?: string;
};

type Target = {
  readonly name: string;
  /** An address or a name for each family that it has. */
  readonly at: Partial<Addresses>;
  readonly port: number;
  readonly server: string;
};

type Client = Place & {
  readonly hasIpv6: boolean;
  readonly source?: Addresses;
  /** The server must see `source`. */
  readonly isSourceKept?: boolean;
};

const familiesOf = (from: Client, { at }: Pick<Target, "at">): (4 | 6)[] =>
  ([4, 6] as const).filter((family) => at[family] !== undefined && (family === 4 || from.hasIpv6));

const closed = (from: Client, to: Omit<Target, "server">): Cell[] =>
  familiesOf(from, to).flatMap((family) =>
    (["tcp", "udp"] as const).map((protocol) => ({
      from,
      to: to.name,
      probe: { protocol, family, target: to.at[family]!, port: to.port, source: from.source?.[family] },
    })),
  );

const open = (from: Client, to: Target): Cell[] =>
  closed(from, to).map((cell) => ({
    ...cell,
    answer: from.isSourceKept ? `${to.server} 1 ${cell.probe.source}` : to.server,
  }));

const limited = (addresses: Partial<Addresses>, hasIpv6: boolean): Partial<Addresses> =>
  hasIpv6 ? addresses : { 4: addresses[4]! };

/** Returns the rows of the grid for one node. Its containers talk to those of `other`. */
export const gridOf = (site: Site, other: Site, all: readonly Site[]): Record<Row, Cell[]> => {
  const { hasIpv6, neighbour, backEnd, peers } = site;
  const lan = { 4: site.ipv4, 6: site.ipv6 };

  const host: Client = {
    name: "host",
    hasIpv6,
    enter: (...command) => site.cluster.command(site.name, "env", ...command),
  };
  const container = (role: Role): Client => ({
    ...site.containers[role],
    hasIpv6: role === "overlay-client" ? overlayHasIpv6(all) : hasIpv6,
  });
  const overlay = container("overlay-client");
  const bridge = container("bridge-client");
  const containers = [overlay, container("overlay-server"), bridge];
  const outside = (peer: Peer): Client => ({
    ...peer,
    hasIpv6: hasIpv6 && peer.addresses[6] !== undefined,
    source: peer.addresses,
    isSourceKept: !peer.isMasqueraded,
  });

  const named = (name: string, prefix: string, owner: Site, role: Role): Target => {
    const server = serviceOf(owner.name, role);
    return { name, at: { 4: prefix + server, 6: prefix + server }, port: WEB_PORT, server };
  };
  const published = (port: PortName, at: Partial<Addresses>, owner = site): Target => ({
    name: owner === site ? port : `${port} of a task on another node`,
    at: limited(at, owner.hasIpv6),
    port: publishedPort(owner.name, port),
    server: serviceOf(owner.name, PORTS[port].role),
  });
  const ingressPorts = (at: Addresses): Target[] => [site, other].map((owner) => published("ingress port", at, owner));
  const hostPorts = (at: Addresses, owner = site): Target[] =>
    (["host port on an overlay", "host port on a bridge"] as const).map((port) => published(port, at, owner));
  const onLoopback = (["ingress port on 127.0.0.1", "host port on 127.0.0.1"] as const).map((port) =>
    published(port, { 4: "127.0.0.1" }),
  );
  const onEth1 = (["ingress port on eth1", "host port on eth1"] as const).map((port) =>
    published(port, { 4: BACK_END_LINK[4] }),
  );
  const onHost = (at: Addresses): Target => ({ name: "host", at, port: SERVER_PORT, server: site.name });
  const onPeer = ({ name, addresses, server }: Peer): Target => ({ name, at: addresses, port: SERVER_PORT, server });
  const lookUp = (from: Client, name: string): Cell[] =>
    ([4, 6] as const).map((family) => ({
      from,
      to: name,
      probe: { protocol: "dns", family, target: name, port: 53 },
      answer: INTERNET[family],
    }));
  const fromPeers = (targets: (at: Addresses) => Target[]): Cell[] =>
    peers
      .filter(({ isBeyondNat }) => !isBeyondNat)
      .flatMap((peer) => targets(peer.node).flatMap((target) => open(outside(peer), target)));
  const fromInside = (targets: readonly Target[]): Cell[] =>
    [host, overlay, bridge].flatMap((from) => targets.flatMap((target) => open(from, target)));
  const fromNeighbour = (targets: readonly Omit<Target, "server">[]): Cell[] =>
    targets.flatMap((target) => closed(outside(neighbour), target));

  return {
    "connects an overlay between nodes": [
      ...open(overlay, named("task on another node", "tasks.", other, "overlay-server")),
      ...open(overlay, named("virtual IP", "", other, "overlay-server")),
    ],
    "connects containers on a bridge": open(bridge, named("container on the bridge", "", site, "bridge-server")),
    "publishes ports in mode ingress": [...fromPeers(ingressPorts), ...fromInside(ingressPorts(lan))],
    "publishes ports in mode host": [...fromPeers(hostPorts), ...fromInside(hostPorts(lan))],
    "publishes ports on one address": [
      ...[...onLoopback, ...onEth1].flatMap((target) => open(host, target)),
      ...onEth1.flatMap((target) => open(outside(backEnd), target)),
    ],
    "lets containers out": peers
      .filter(({ needsSource }) => !needsSource)
      .flatMap((peer) => containers.flatMap((from) => open(from, onPeer(peer)))),
    "lets containers reach their node": containers.flatMap((from) => open(from, onHost(lan))),
    "resolves outside names for containers": containers.flatMap((from) => lookUp(from, OUTSIDE_NAME)),
    "leaves the host's own traffic alone": [
      ...fromPeers((at) => [onHost(at)]),
      ...peers.flatMap((peer) => open(peer.needsSource ? { ...host, source: peer.node } : host, onPeer(peer))),
      ...site.foreignContainers.flatMap((foreign) => [
        ...open({ ...foreign, hasIpv6: false }, onPeer(neighbour)),
        ...open(outside(neighbour), { ...foreign, at: { 4: site.ipv4 } }),
      ]),
    ],
    "keeps ports on 127.0.0.1 from neighbours": fromNeighbour([
      ...onLoopback,
      ...onLoopback.map((port) => ({ ...port, at: lan })),
    ]),
    "keeps ports on another link's address from neighbours": fromNeighbour([
      ...onEth1,
      ...onEth1.map((port) => ({ ...port, at: lan })),
    ]),
    "does not route between outside networks": [
      ...fromNeighbour([onPeer(backEnd)]),
      ...closed(outside(backEnd), onPeer(neighbour)),
    ],
    "keeps unpublished ports closed": fromNeighbour([
      { name: "port of the containers", at: lan, port: WEB_PORT },
      ...hostPorts(lan, other),
      ...(has(site.profiles, "filtersInput")
        ? [{ name: "port that the firewall denies", at: lan, port: DENIED_PORT }]
        : []),
    ]),
    "keeps addresses of containers from neighbours": fromNeighbour(
      Object.values(site.containers).flatMap(({ name, addresses }) =>
        addresses.map((address) => ({ name, at: { [isIP(address)]: address }, port: WEB_PORT })),
      ),
    ),
  };
};

export const ROWS = [
  "connects an overlay between nodes",
  "connects containers on a bridge",
  "publishes ports in mode ingress",
  "publishes ports in mode host",
  "publishes ports on one address",
  "lets containers out",
  "lets containers reach their node",
  "resolves outside names for containers",
  "leaves the host's own traffic alone",
  "keeps ports on 127.0.0.1 from neighbours",
  "keeps ports on another link's address from neighbours",
  "does not route between outside networks",
  "keeps unpublished ports closed",
  "keeps addresses of containers from neighbours",
] as const;
export type Row = (typeof ROWS)[number];
