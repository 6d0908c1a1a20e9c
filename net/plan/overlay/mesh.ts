// The routing mesh for published ports. The host that accepts a connection routes it over the ingress network to the
// backend's host, with the client's source address unchanged. Answers must take the same way back, because only the
// first host can translate them.
//
//   client → A: translated to backend T → A's overlay → routed to B's address on the mesh → B's overlay → T
//   T → its gateway, B's overlay: the connection's mark says A → sent to A's MAC → A → client
//
// B recognises A by the source MAC of its packets, and stores A's number as the connection's mark. The kernel tries routing rules
// in order, so all answers share one rule and one next hop. The bridge then replaces that hop's MAC with A's, from a map.
//
// A client may use the same source port for connections to several hosts, and all of them may lead to T. To keep these
// apart, the connections from each host have a conntrack zone of their own. The zone applies to the original direction
// only. If the answers of two connections would be identical, conntrack gives one of them another port.

import { contains, familyOf, parseAddress, splitPrefix } from "#net/model/cidr.ts";
import type { HostNetwork, Mesh, MeshMember, RemoteEndpoint } from "#net/model/host-networks.ts";
import { DEFAULT_ROUTE, MAIN_TABLE, RETURN_ROUTES } from "#net/model/host-state.ts";
import { OVERLAY_BRIDGE, OVERLAY_UPLINK, OVERLAY_VXLAN } from "#net/model/ifname.ts";
import { type NodeSet, nodeMap } from "#net/plan/nat/node-sets.ts";
import type { Chain } from "#net/plan/nat/ruleset.ts";
import { type TargetNamespace, wantAddress, wantFdb, wantNeighbour, wantRoute, wantRule } from "#net/plan/target.ts";

const MOST_ZONES = 0xffff;
/** In the mark of an answer, above the number of its member. */
const WAY_BACK = { mark: 0x100_0000, mask: 0xff00_0000 } as const;

/**
 * The number of a member, which is the same on every host: how many addresses of the network's subnets are before its IPv4 (else
 * IPv6) address. New subnets come last, so they don't change it.
 */
const numberOf = (member: MeshMember, { subnets }: HostNetwork): number => {
  const address = member.ipv4 || member.ipv6;
  const family = familyOf(address);
  const prefixes = subnets
    .map(({ subnet }) => splitPrefix(subnet))
    .filter((prefix) => familyOf(prefix.address) === family);
  const own = prefixes.findIndex((prefix) => contains(`${prefix.address}/${prefix.length}`, address));
  const sizes = prefixes.map(({ length }) => 1n << BigInt((family === 4 ? 32 : 128) - length));
  const before = sizes.slice(0, own).reduce((sum, size) => sum + size, 0n);
  return Number((before + parseAddress(address) - parseAddress(prefixes[own]!.address)) & 0xff_ffffn);
};

const addressesOf = ({ ipv4, ipv6 }: MeshMember): readonly string[] => [ipv4, ipv6].filter((a) => a !== "");

/**
 * Adds the objects of the mesh to the namespace of the ingress network: routes to remote backends, and the route back to
 * other hosts.
 */
export const wantMesh = (
  ns: TargetNamespace,
  network: HostNetwork,
  mesh: Mesh,
  remotes: readonly RemoteEndpoint[],
): void => {
  for (const where of ["all", "default"]) {
    // Packets with any source address arrive over the bridge, and some leave over it again.
    ns.sysctls.set(`net/ipv4/conf/${where}/rp_filter`, "0").set(`net/ipv4/conf/${where}/send_redirects`, "0");
  }
  // Spares each packet a second route lookup, for its source. Containers can't forge one (nat/senders.ts), and the host masquerades
  // clients that have an address of this namespace.
  ns.sysctls.set("net/ipv4/conf/all/accept_local", "1");
  for (const address of addressesOf(mesh.self)) {
    const subnet = network.subnets.find((s) => contains(s.subnet, address))!.subnet;
    wantAddress(ns, OVERLAY_BRIDGE, `${address}/${splitPrefix(subnet).length}`);
  }
  const byVtep = new Map<string, MeshMember>();
  for (const member of mesh.others) {
    byVtep.set(member.vtep, member);
    wantFdb(ns, { link: OVERLAY_VXLAN, mac: member.mac, vtep: member.vtep });
    for (const ip of addressesOf(member)) wantNeighbour(ns, { link: OVERLAY_VXLAN, ip, mac: member.mac });
  }
  // The VXLAN device answers for the next hop, so it does not matter whether that member is up.
  for (const [family, [via]] of Map.groupBy(mesh.others.flatMap(addressesOf), familyOf)) {
    const { firstTable: table, priority } = RETURN_ROUTES;
    wantRoute(ns, { table, destination: DEFAULT_ROUTE[family], via: via!, link: OVERLAY_BRIDGE });
    wantRule(ns, { family, priority, from: "", ...WAY_BACK, table });
  }
  for (const { ipv4, ipv6, vtep } of remotes) {
    const host = byVtep.get(vtep);
    if (host === undefined) continue;
    wantVia(ns, ipv4, host.ipv4);
    wantVia(ns, ipv6, host.ipv6);
  }
};

const wantVia = (ns: TargetNamespace, address: string, via: string): void => {
  if (address === "" || via === "") return;
  const destination = `${address}/${familyOf(address) === 4 ? 32 : 128}`;
  wantRoute(ns, { table: MAIN_TABLE, destination, via, link: OVERLAY_BRIDGE });
};

/** The chains in the ingress network's namespace that set zones and marks. They run before routing. */
export const meshChains = (network: HostNetwork, mesh: Mesh): readonly Chain[] => {
  const fromBridge = `iifname "${OVERLAY_BRIDGE}"`;
  const byMac = (name: NodeSet["name"], mask: number): NodeSet =>
    nodeMap(
      name,
      mesh.others.map((member) => [member.mac, `${numberOf(member, network) & mask}`]),
    );
  const [zones, marks] = [byMac("mesh_zones", MOST_ZONES), byMac("mesh_marks", ~WAY_BACK.mask)];
  const rules = [
    // Answers come from a backend, or from this host if the connection was relayed to it (nat/restricted-ports.ts).
    `ct direction reply ct mark != 0 meta mark set ct mark | ${WAY_BACK.mark}`,
    "ct direction reply accept",
    // Connections from this host are answered over it, even if another host used the same ports before.
    `iifname "${OVERLAY_UPLINK}" ct mark set 0 accept`,
    `${fromBridge} ct mark set ether saddr map @${marks.name}`,
  ];
  return [
    // Before conntrack (priority -200).
    {
      name: "zones",
      hook: "filter hook prerouting priority -300",
      rules: [`${fromBridge} ct original zone set ether saddr map @${zones.name}`],
      sets: [zones],
    },
    { name: "prerouting", hook: "filter hook prerouting priority -150", rules, sets: [marks] },
  ];
};

/** For the table of the bridge: gives each answer the MAC of the member that has accepted its connection. */
export const wayBackChains = (network: HostNetwork): Chain[] => {
  if (network.mesh === undefined) return [];
  const macs = network.mesh.others.map(
    (member) => [`${WAY_BACK.mark + numberOf(member, network)}`, member.mac] as const,
  );
  const map = nodeMap("mesh_macs", macs);
  const rules = [
    `meta mark & ${WAY_BACK.mask} != ${WAY_BACK.mark} accept`,
    // The VXLAN device would route its packet by the mark, and without its cache.
    `ether daddr set meta mark map @${map.name} meta mark set 0 accept`,
    "drop",
  ];
  return [{ name: "way_back", hook: "filter hook output priority 0", rules, sets: [map] }];
};
