// The way of VPN clients into their networks (docs/design/vpn.md). The hub is a namespace with the WireGuard link. It routes each
// client's packets into that client's namespace, which translates them to its own address on the network.

import { familyOf, hostPrefix } from "#net/model/cidr.ts";
import { DNS_ADDRESS, DNS_PORT } from "#net/model/dns.ts";
import { vpnPort } from "#net/model/encryption.ts";
import type { HostNetwork, HostNetworks } from "#net/model/host-networks.ts";
import { DEFAULT_ROUTE, FORWARDING, MAIN_TABLE } from "#net/model/host-state.ts";
import { hostEndName, mark, peerMark, VPN_LINK, VPN_NS } from "#net/model/ifname.ts";
import { type VpnPeer, vpnAddresses } from "#net/model/vpn.ts";
import type { WireGuardPeer } from "#net/model/wireguard.ts";
import { type Chain, makeRuleset } from "#net/plan/nat/ruleset.ts";
import { type Target, targetNamespace, wantAddress, wantLink, wantRoute, wantRule } from "#net/plan/target.ts";

/** The client's end of its veth to the hub. */
const UPLINK = "vpn0";
const LINK_SETTINGS = { mac: "", master: "", mtuBytes: 1_420 } as const;
const FIRST_TABLE = 1_000;
const RULE_PRIORITY = 100;

const HUB_CHAINS: readonly Chain[] = [
  { name: "input", hook: "filter hook input priority 0", rules: ["drop"] },
  {
    name: "forward",
    hook: "filter hook forward priority 0",
    rules: [`iifname "${VPN_LINK}" oifname "${VPN_LINK}" drop`],
  },
];

const wantClient = (target: Target, netns: string, { index }: VpnPeer): void => {
  const addresses = vpnAddresses(index);
  const client = hostPrefix(addresses.client);
  const hub = targetNamespace(target, VPN_NS);
  const link = hostEndName(netns, UPLINK);
  const table = FIRST_TABLE + index;
  const peer = { ns: netns, name: UPLINK };
  wantLink(hub, { ...LINK_SETTINGS, name: link, kind: "veth", alias: peerMark(netns, UPLINK), peer });
  wantAddress(hub, link, `${addresses.hub}/31`);
  // By source, because the networks of different clients may overlap. WireGuard has checked the source.
  wantRule(hub, { family: 4, priority: RULE_PRIORITY, from: client, mark: 0, table });
  wantRoute(hub, { table, destination: DEFAULT_ROUTE[4], via: addresses.resolver, link });
  wantRoute(hub, { table: MAIN_TABLE, destination: client, via: "", link: VPN_LINK });

  const own = targetNamespace(target, netns);
  wantLink(own, { ...LINK_SETTINGS, name: UPLINK, kind: "veth", alias: mark("vpn") });
  wantAddress(own, UPLINK, `${addresses.resolver}/31`);
  wantRoute(own, { table: MAIN_TABLE, destination: client, via: addresses.hub, link: UPLINK });
  // The DNS server listens on a loopback address.
  own.sysctls.set(FORWARDING[4], "1").set(`net/ipv4/conf/${UPLINK}/route_localnet`, "1");
};

const peerOf = ({ publicKey, index }: VpnPeer): WireGuardPeer => ({
  publicKey,
  endpoint: "",
  allowedIps: [hostPrefix(vpnAddresses(index).client)],
  keepaliveSeconds: 0,
});

/** Adds nothing on a host without clients, and never anything to the host's own namespace. */
export const wantVpn = (target: Target, { containers, node: { vpnKey, dataPathPort } }: HostNetworks): void => {
  const clients = containers.flatMap(({ netns, vpn }) => (vpn ? { netns, vpn } : []));
  if (clients.length === 0 || vpnKey === undefined) return;
  const hub = targetNamespace(target, VPN_NS);
  const wireguard = { key: vpnKey, port: vpnPort(dataPathPort), peers: clients.map(({ vpn }) => peerOf(vpn)) };
  wantLink(hub, { ...LINK_SETTINGS, name: VPN_LINK, kind: "wireguard", alias: mark("vpn"), wireguard });
  hub.sysctls.set(FORWARDING[4], "1");
  hub.ruleset = makeRuleset(HUB_CHAINS);
  for (const { netns, vpn } of clients) wantClient(target, netns, vpn);
};

/** The chains of a client's namespace. Its policy is enforced outside, like that of a container. */
export const vpnChains = (peer: VpnPeer | undefined, networks: readonly HostNetwork[]): Chain[] => {
  if (peer === undefined) return [];
  const { resolver, client } = vpnAddresses(peer.index);
  const fromClient = `iifname "${UPLINK}"`;
  // The kernel ends the access, even if no agent runs.
  const expiry = peer.expiresAt === 0 ? [] : [`meta time >= ${Math.floor(peer.expiresAt / 1_000)} drop`];
  const toNetworks = networks
    .flatMap(({ subnets }) => subnets.filter(({ subnet }) => familyOf(subnet) === 4))
    .map(({ subnet, gateway }) => `${fromClient} ip daddr ${subnet} ip daddr != ${gateway} accept`);
  const toDns = (protocol: string): string =>
    `${fromClient} ip daddr ${resolver} ${protocol} dport ${DNS_PORT} dnat ip to ${DNS_ADDRESS}`;
  return [
    { name: "vpn_dns", hook: "nat hook prerouting priority -100", rules: ["udp", "tcp"].map(toDns) },
    { name: "vpn_input", hook: "filter hook input priority 0", rules: expiry },
    {
      name: "vpn_forward",
      hook: "filter hook forward priority -1",
      rules: [...expiry, "ct state invalid drop", "ct direction reply accept", ...toNetworks, "drop"],
    },
    { name: "vpn_source", hook: "nat hook postrouting priority 100", rules: [`ip saddr ${client} masquerade`] },
  ];
};
