// Chooses the packets with which the doctor tests the other firewalls of a host. Pure.
//
// Each probe is the first packet of a connection, with the link and the addresses that real traffic has. So rules for certain
// links or subnets apply to it as they do to that traffic.

import {
  contains,
  type Family,
  familyOf,
  formatIpv4,
  formatIpv6,
  networkOf,
  parseAddress,
  splitPrefix,
} from "#net/model/cidr.ts";
import { bridgeOptions, overlayOptions } from "#net/model/driver-options.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { natPort, overlayPort, vpnPort } from "#net/model/encryption.ts";
import type { HostNetworks, NodeDataPath } from "#net/model/host-networks.ts";
import { isTunnelled } from "#net/model/host-networks.ts";
import { bridgeName, egressName, TUNNEL_LINK } from "#net/model/ifname.ts";
import { FAR_AWAY } from "#net/model/outside-client.ts";

export type Packet = {
  /** The link by which it arrives. */
  readonly link: string;
  readonly source: string;
  readonly destination: string;
  readonly protocol: "tcp" | "udp" | "icmp" | "esp";
  /** 0 for ICMP and ESP. */
  readonly port: number;
  /** It skips the translation of published ports, and so meets the input rules. */
  readonly untranslated?: true;
};

/**
 * What a probe stands for:
 * - "outgoing": from a container to another machine
 * - "published": from another machine to a published port
 * - "node": from a container to its node
 * - "overlay", "tunnel", "manager": from another node
 * - "vpn": from a VPN client
 * - "input": from another machine to the host itself, for comparison
 */
export type Traffic = "outgoing" | "published" | "node" | "overlay" | "tunnel" | "vpn" | "manager" | "input";
export type Probe = Packet & { readonly traffic: Traffic };

export type LinkAddress = { readonly link: string; readonly cidr: string };

/** What the choice needs to know of the host's kernel. */
export type HostRoutes = {
  /** Without link-local ones. */
  readonly addresses: readonly LinkAddress[];
  /** The link by which the host would send to this address. Undefined if it has no route, or the address is its own. */
  linkTo(address: string): string | undefined;
};

/** Firewalls that limit outgoing connections allow this one most often. */
const OUTGOING_PORT = 443;
/** The port "discard" (RFC 863), which no firewall opens on its own. */
const UNUSED_PORT = 9;
/** Of links, nodes and ports, each. Firewalls rarely treat the others differently. */
const MOST = 64;

/** Another machine, and the address at which it reaches the host. */
type Outside = { readonly link: string; readonly remote: string; readonly local: string };

const fromOutside = ({ link, remote, local }: Outside): Pick<Packet, "link" | "source" | "destination"> => ({
  link,
  source: remote,
  destination: local,
});

const addressOf = ({ cidr }: LinkAddress): string => splitPrefix(cidr).address;

/** Another address in the subnet of this one. Undefined if there is none. */
const neighbourOf = (cidr: string): string | undefined => {
  const { address, length } = splitPrefix(cidr);
  const [bits, format] = familyOf(address) === 4 ? [32, formatIpv4] : [128, formatIpv6];
  const own = parseAddress(address);
  const hostBits = BigInt(bits - length);
  if (hostBits === 0n) return undefined;
  if (hostBits === 1n) return format(own ^ 1n);
  const first = ((own >> hostBits) << hostBits) + 1n;
  return format(first === own ? first + 1n : first);
};

/** A machine on the internet and one in the node's LAN, as far as the host has routes to them. */
const outsidesOf = (vtep: string, { addresses, linkTo }: HostRoutes, gatewayLinks: ReadonlySet<string>): Outside[] => {
  const nodeLink = addresses.find((each) => addressOf(each) === vtep)?.link;
  const lan = addresses.filter(({ link }) => link === nodeLink).flatMap(({ cidr }) => neighbourOf(cidr) ?? []);
  const neighbours = ([4, 6] as const).flatMap((family) => lan.find((address) => familyOf(address) === family) ?? []);
  return [...FAR_AWAY, ...neighbours].flatMap((remote) => {
    const link = linkTo(remote);
    const local = addresses.find((each) => each.link === link && familyOf(each.cidr) === familyOf(remote));
    return local === undefined || gatewayLinks.has(local.link)
      ? []
      : [{ link: local.link, remote, local: addressOf(local) }];
  });
};

/** The links by which containers send packets out of their networks. */
const gatewayLinksOf = ({ networks }: HostNetworks): string[] =>
  networks
    .filter(({ internal }) => !internal)
    .flatMap(({ id, name, driver, vni, options }) => {
      if (driverProperties(driver).spansNodes) return [egressName(vni)];
      return driver === "bridge" ? [bridgeOptions(options).name || bridgeName(id, name)] : [];
    });

const fromContainers = (gateways: readonly LinkAddress[], outsides: readonly Outside[], vtep: string): Probe[] =>
  gateways.flatMap((gateway): Probe[] => {
    const source = neighbourOf(gateway.cidr);
    if (source === undefined) return [];
    const { link } = gateway;
    const reachable = outsides.filter(({ remote }) => familyOf(remote) === familyOf(source));
    const outgoing = reachable.map(
      ({ remote }): Probe => ({
        traffic: "outgoing",
        link,
        source,
        destination: remote,
        protocol: "tcp",
        port: OUTGOING_PORT,
      }),
    );
    if (familyOf(source) !== familyOf(vtep)) return outgoing;
    const toNode = {
      traffic: "node",
      link,
      source,
      destination: reachable.length > 0 ? vtep : addressOf(gateway),
    } as const;
    return [...outgoing, { ...toNode, protocol: "icmp", port: 0 }, { ...toNode, protocol: "tcp", port: UNUSED_PORT }];
  });

const toPublishedPorts = ({ published }: HostNetworks, outsides: readonly Outside[], routes: HostRoutes): Probe[] =>
  published.slice(0, MOST).flatMap(({ protocol, port, hostIp, backends }) => {
    if (protocol === "sctp") return [];
    const hasBackend = (family: Family): boolean =>
      backends.some(({ ipv4, ipv6 }) => (family === 4 ? ipv4 : ipv6) !== "");
    const bound = routes.addresses.find((each) => addressOf(each) === hostIp);
    const neighbour = bound && neighbourOf(bound.cidr);
    const atAddress =
      bound && neighbour && routes.linkTo(neighbour) === bound.link
        ? [{ link: bound.link, remote: neighbour, local: hostIp }]
        : [];
    return (hostIp === "" ? outsides : atAddress)
      .filter(({ remote }) => hasBackend(familyOf(remote)))
      .map((outside): Probe => ({ traffic: "published", ...fromOutside(outside), protocol, port }));
  });

const fromNodes = ({ node, networks, remotes, encrypted = [] }: HostNetworks, routes: HostRoutes): Probe[] => {
  const { vtep, dataPathPort, managers, tunnel, otherVteps = [] } = node;
  const overlays = networks.filter(({ driver }) => driverProperties(driver).spansNodes);
  const members = overlays.flatMap(({ mesh }) => mesh?.others ?? []);
  const present = [...remotes, ...members].map((each) => each.vtep);
  // Any node may get an overlay later. One address stands for all in the tunnel.
  const inTunnel = tunnel?.peers.slice(0, 1).map(({ allowedIps }) => splitPrefix(allowedIps[0]!).address) ?? [];
  const senders = new Set([...inTunnel, ...present, ...otherVteps]);
  // An encrypted packet passes the input chains again after its decryption.
  const ports = new Set(overlays.map(({ options }) => overlayPort(dataPathPort, overlayOptions(options).cipher)));
  ports.add(dataPathPort);
  const outer = tunnel?.outerAddress ?? vtep;
  const managerPort = managers.find(({ address }) => address === outer)?.port;
  const peers = [...new Set([...senders, ...managers.map(({ address }) => address)])];
  return peers
    .filter((peer) => peer !== vtep && familyOf(peer) === familyOf(vtep))
    .slice(0, MOST)
    .flatMap((source) => {
      const link = routes.linkTo(source);
      if (link === undefined) return [];
      const probe = (traffic: Traffic, protocol: Packet["protocol"], port: number): Probe => ({
        traffic,
        link: traffic === "overlay" && isTunnelled(node, source) ? TUNNEL_LINK : link,
        source,
        destination: traffic === "overlay" ? vtep : outer,
        protocol,
        port,
      });
      const probes = senders.has(source) ? [...ports].map((port) => probe("overlay", "udp", port)) : [];
      const keys = encrypted.find((peer) => peer.vtep === source && !peer.isFormer);
      if (keys !== undefined)
        probes.push(keys.inUdp ? probe("overlay", "udp", natPort(dataPathPort)) : probe("overlay", "esp", 0));
      if (managerPort !== undefined && link !== TUNNEL_LINK) probes.push(probe("manager", "tcp", managerPort));
      return probes;
    });
};

/** Nodes behind NAT dial from any address, and a relay forwards between them. */
const toTunnel = ({ tunnel, dataPathPort }: NodeDataPath, routes: HostRoutes): Probe[] => {
  if (!tunnel?.mayRelay) return [];
  const { outerAddress: destination, port, peers } = tunnel;
  const source = FAR_AWAY[familyOf(destination) === 4 ? 0 : 1];
  const link = routes.linkTo(source);
  const [one, other] = peers
    .filter(({ endpoint }) => endpoint === "")
    .map(({ allowedIps }) => splitPrefix(allowedIps[0]!).address);
  const udp = { traffic: "tunnel", protocol: "udp", port } as const;
  return [
    ...(one && link ? [{ ...udp, link, source, destination }] : []),
    ...(one && other ? [{ ...udp, link: TUNNEL_LINK, source: one, destination: other, port: dataPathPort }] : []),
  ];
};

const fromVpnClients = ({ node, containers }: HostNetworks, outsides: readonly Outside[]): Probe[] => {
  if (!containers.some(({ vpn }) => vpn)) return [];
  const port = vpnPort(node.dataPathPort);
  return outsides.map((outside) => ({ traffic: "vpn", ...fromOutside(outside), protocol: "udp", port }));
};

/**
 * The probes for a host.
 * @param withNotices include those that a well configured firewall drops, and may log
 */
export const chooseProbes = (desired: HostNetworks, routes: HostRoutes, withNotices: boolean): Probe[] => {
  const vtep = desired.node.tunnel?.outerAddress ?? desired.node.vtep;
  const gatewayLinks = new Set(gatewayLinksOf(desired));
  const gateways = routes.addresses.filter(({ link }) => gatewayLinks.has(link)).slice(0, MOST);
  const outsides = outsidesOf(vtep, routes, gatewayLinks);
  const ofContainers = fromContainers(gateways, outsides, vtep);
  const published = toPublishedPorts(desired, outsides, routes);
  const ofOwnFamily = outsides.filter(({ remote }) => familyOf(remote) === familyOf(vtep));
  const pings = ofOwnFamily.map(
    (outside): Probe => ({ traffic: "input", ...fromOutside(outside), protocol: "icmp", port: 0 }),
  );
  const probes = [
    ...ofContainers,
    ...published,
    ...pings,
    ...fromNodes(desired, routes),
    ...toTunnel(desired.node, routes),
    ...fromVpnClients(desired, ofOwnFamily),
  ];
  if (!withNotices) return probes.filter(({ traffic, protocol }) => traffic !== "node" || protocol === "icmp");
  return [...probes, ...published.map((probe): Probe => ({ ...probe, traffic: "input", untranslated: true }))];
};

/** The subnet of the host in which this address is, or else the address. */
export const subnetOf = (address: string, addresses: readonly LinkAddress[]): string => {
  const own = addresses.find(({ cidr }) => contains(cidr, address));
  return own === undefined ? address : networkOf(own.cidr);
};
