// The desired networking of one host: the input of the planner. It says what should exist, but not how.

import type { Balancing } from "#net/model/balancing.ts";
import { contains } from "#net/model/cidr.ts";
import type { Options } from "#net/model/driver-options.ts";
import type { Driver } from "#net/model/drivers.ts";
import type { Cipher } from "#net/model/encryption.ts";
import type { VpnPeer } from "#net/model/vpn.ts";
import type { WireGuardKey, WireGuardSettings } from "#net/model/wireguard.ts";

export type HostNetworks = {
  readonly node: NodeDataPath;
  /** Networks that containers of this host are on. */
  readonly networks: readonly HostNetwork[];
  readonly containers: readonly LocalContainer[];
  readonly remotes: readonly RemoteEndpoint[];
  /** Published ports on which this host accepts connections. */
  readonly published: readonly PublishedPort[];
  /** Of all nodes, for ports with `publicClients`. Absent: none. */
  readonly nodeAddresses?: readonly string[] | undefined;
  /** The hosts with which containers on encrypted overlays can talk. Absent: none. */
  readonly encrypted?: readonly EncryptedPeer[];
  /** Absent: none. */
  readonly shortcuts?: readonly ShortcutGroup[];
  readonly restricted?: RestrictedPorts | undefined;
  readonly metadata?: MetadataServices | undefined;
  /** The addresses that the host has now, as prefixes. They only decide which flows are stale. Absent: unknown. */
  readonly hostAddresses?: readonly string[] | undefined;
};

/** The addresses and subnets of clouds that are closed to containers. `openTo`: the exceptions, by task id. */
export type MetadataServices = {
  readonly addresses: readonly string[];
  readonly openTo: Readonly<Record<string, readonly string[]>>;
};

/** The published ports of servers with `allow_from`, on all nodes. */
export type RestrictedPorts = {
  readonly ports: readonly RestrictedPort[];
  readonly relays: readonly Relay[];
  /** The ids of the workloads of this host's containers, by task id. */
  readonly workloads: Readonly<Record<string, string>>;
};

export type RestrictedPort = Pick<PublishedPort, "protocol" | "port" | "hostIp"> & {
  /** Of nodes, in one family. */
  readonly addresses: readonly string[];
  /** Whether this host has one of them. */
  readonly isLocal: boolean;
  /** The workloads of this host that may not use it. */
  readonly deniedTo: readonly string[];
  /** Equal for ports that lead to the same port of the same backends. */
  readonly backendKey: string;
};

/** An address of another node, and that node's address on the ingress network. */
export type Relay = { readonly address: string; readonly via: string };

/** Containers with the same shortcuts. */
export type ShortcutGroup = { readonly taskIds: readonly string[]; readonly ports: readonly Shortcut[] };

/** A published port that the connecting container translates itself, like a virtual IP. All addresses have one family. */
export type Shortcut = Pick<PublishedPort, "protocol" | "port" | "target" | "balancing"> & {
  /** Of nodes. */
  readonly addresses: readonly string[];
  /** On a network of the container. Without any, connections go to the node. */
  readonly backends: readonly string[];
};

/** The keys for one host and one cipher. */
export type EncryptedPeer = {
  readonly vtep: string;
  readonly cipher: Cipher;
  /** The keys of packets from it. While the cluster changes its keys, there are several. */
  readonly inbound: readonly EspKey[];
  /** undefined: it has no key yet, and nothing can be sent to it. */
  readonly outbound: EspKey | undefined;
  /** One of the two hosts is behind NAT. Then ESP packets are sent in UDP packets (RFC 3948). */
  readonly inUdp?: boolean;
  /** It shares no network with this host any more. The kernel only remembers the numbers of the packets. */
  readonly isFormer?: boolean;
};

/** `keyAndSalt` is secret. The SPI changes whenever the key does, so keys need not be compared. */
export type EspKey = { readonly spi: number; readonly keyAndSalt: Uint8Array };

export type PublishedPort = {
  readonly protocol: "tcp" | "udp" | "sctp";
  readonly port: number;
  /** The address of the host on which connections are accepted; "" for all. */
  readonly hostIp: string;
  /** The port in the container. */
  readonly target: number;
  /** Addresses on the ingress network, or on a bridge of this host. */
  readonly backends: readonly { readonly ipv4: string; readonly ipv6: string }[];
  /** Absent: a random backend. */
  readonly balancing?: Balancing;
  /** The prefixes that may connect, besides private addresses, nodes and containers. Absent: everybody may. */
  readonly publicClients?: readonly string[];
};

export type NodeDataPath = {
  /** The address of this host from which it sends VXLAN packets. */
  readonly vtep: string;
  /** The UDP port for VXLAN, which is the same on every node. */
  readonly dataPathPort: number;
  /** Addresses of the cluster's managers. Containers can't connect to them. */
  readonly managers: readonly ManagerAddress[];
  /** The IPv4 prefix from which the transit links of overlays get their addresses. Absent: `TRANSIT_V4`. */
  readonly transitRange?: string;
  /** Absent: none. */
  readonly pathLimits?: PathLimits;
  /** The addresses from which other nodes may send plain VXLAN, besides their VTEPs. Absent: none. */
  readonly vxlanSenders?: readonly string[];
  /** The VTEPs of the other nodes without a tunnel, also of those that share no network with this one. Absent: none. */
  readonly otherVteps?: readonly string[];
  /** Absent in a cluster without tunnels. */
  readonly tunnel?: HostTunnel;
  /** Of the link that VPN clients dial. */
  readonly vpnKey?: WireGuardKey;
};

/** The host's WireGuard link. If `vtep` is its address, all overlays use it. Otherwise only those to nodes with such a VTEP do. */
export type HostTunnel = WireGuardSettings & {
  readonly address: string;
  readonly subnet: string;
  readonly mtuBytes: number;
  /** The VTEPs of other nodes that are not in the subnet. */
  readonly plainVteps: readonly string[];
  readonly mayRelay: boolean;
  /** The host's own address outside of the tunnel. */
  readonly outerAddress: string;
  /** The address under which others know `vtep`, if NAT translates it. */
  readonly publicVtep?: string;
};

/** Whether VXLAN packets for this peer go through the tunnel. */
export const isTunnelled = ({ vtep, tunnel }: NodeDataPath, peer: string): boolean =>
  tunnel !== undefined && (vtep === tunnel.address || contains(tunnel.subnet, peer));

/** The size of the largest packet that reaches a peer, in bytes, for those where it was once measured to be below the route's MTU. */
export type PathLimits = Readonly<Record<string, number>>;

export type ManagerAddress = { readonly address: string; readonly port: number };

export type HostNetwork = {
  readonly id: string;
  readonly name: string;
  readonly driver: Driver;
  /** The VXLAN network identifier; 0 unless it is an overlay. */
  readonly vni: number;
  /** The driver's options in the form in which they are stored (driver-options.ts). */
  readonly options: Options;
  /** For macvlan and ipvlan: the link of this host on top of which the containers' links are; "" when there is none. */
  readonly parent: string;
  readonly subnets: readonly { readonly subnet: string; readonly gateway: string }[];
  readonly internal: boolean;
  /** Services with a virtual IP on this network. Every container on the network reaches them. */
  readonly services: readonly VirtualService[];
  /** For the ingress network only, over which hosts forward connections to published ports. */
  readonly mesh?: Mesh;
  /** With `mesh`: the addresses of the proxies, which reach all containers there. Absent: none. */
  readonly proxies?: readonly string[];
  /** With `mesh`: the addresses of containers that reach each other, by the name of their group. Absent: none. */
  readonly groups?: Readonly<Record<string, readonly string[]>>;
};

/** The addresses of a host on the ingress network. Other hosts route packets for its containers there. */
export type MeshMember = { readonly ipv4: string; readonly ipv6: string; readonly mac: string; readonly vtep: string };
export type Mesh = { readonly self: MeshMember; readonly others: readonly MeshMember[] };

export type VirtualService = {
  readonly id: string;
  /** Virtual IPs; "" when the service has none of that family. */
  readonly ipv4: string;
  readonly ipv6: string;
  readonly backends: readonly { readonly ipv4: string; readonly ipv6: string }[];
  /** Absent: a random backend. */
  readonly balancing?: Balancing;
};

export type LocalContainer = {
  readonly taskId: string;
  /** Name of the container's namespace; "" for the host's. */
  readonly netns: string;
  /** The container's first process. Undefined or 0 when it has none. */
  readonly pid?: number;
  readonly attachments: readonly Attachment[];
  /** Subnets of the encrypted networks from which it was disconnected. Absent: none. */
  readonly formerEncryptedSubnets?: readonly string[];
  /** Bits per second that it may receive and send on each veth. Absent or 0: no limit. */
  readonly ingressBits?: number | undefined;
  readonly egressBits?: number | undefined;
  /** Whether its queries for port 53 are passed to the agent's sockets on `DNS_SOCKET_PORT`. */
  readonly hasDnsFilter?: boolean;
  /** The namespace has no process, and forwards the packets of this VPN client. */
  readonly vpn?: VpnPeer;
};

export type Attachment = {
  readonly networkId: string;
  readonly ifname: string;
  /** "address/length"; "" when the attachment has none of that family. */
  readonly ipv4: string;
  readonly ipv6: string;
  /** More addresses, such as "169.254.1.1/16". Absent: none. */
  readonly linkLocal?: readonly string[];
  readonly mac: string;
  /** The attachment with the highest priority has the default route; among equals, the first one. */
  readonly gatewayPriority: number;
  /** Values by name, as in "net.ipv4.conf.IFNAME.log_martians", where IFNAME stands for the interface. */
  readonly sysctls: Readonly<Record<string, string>>;
  /** Only on networks whose addresses come from the LAN (IPAM driver dhcp). */
  readonly lan?: LanSettings;
  /** Its link comes up closed, and passes traffic once the filters of network policies are attached. */
  readonly isGuarded?: true;
};

/** What the LAN determines for an attachment, besides its addresses. */
export type LanSettings = {
  readonly routes: readonly LanRoute[];
  /** 0: the parent's. */
  readonly mtuBytes: number;
  /** The kernel configures IPv6 routes and addresses from router advertisements, besides one from a DHCP server. */
  readonly hasIpv6: boolean;
  /** Addresses ("192.0.2.7/24") that the attachment must not use any more. */
  readonly lost: readonly string[];
};

export type LanRoute = {
  /** "0.0.0.0/0" for the default route. */
  readonly destination: string;
  /** "": the destination is on the link. */
  readonly via: string;
};

/** A container of another node. */
export type RemoteEndpoint = {
  readonly networkId: string;
  /** Addresses without prefix length; "" when the container has none of that family. */
  readonly ipv4: string;
  readonly ipv6: string;
  readonly mac: string;
  readonly vtep: string;
};

/** The desired state without any network or container. */
export const emptyHostNetworks = (node: NodeDataPath): HostNetworks => ({
  node,
  networks: [],
  containers: [],
  remotes: [],
  published: [],
});
