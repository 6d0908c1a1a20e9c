// The overlay driver. On each node an overlay is a separate namespace with a bridge, a VXLAN device and the outer ends
// of the containers' veths. Nothing is flooded or learned: the node's view says which node has a MAC and which MAC has
// an address. The gateway has the same address and MAC on every node, so containers always leave through the gateway of
// their own node.

import { familyOf, splitPrefix } from "#net/model/cidr.ts";
import { overlayOptions } from "#net/model/driver-options.ts";
import { overlayPort } from "#net/model/encryption.ts";
import { BROADCAST_MAC, DEFAULT_ROUTE, MAIN_TABLE, ZERO_MAC } from "#net/model/host-state.ts";
import {
  egressName,
  hostEndName,
  joinInnerName,
  joinOuterName,
  mark,
  OVERLAY_BRIDGE,
  OVERLAY_UPLINK,
  OVERLAY_VXLAN,
  overlayBridge,
  overlayNs,
  peerMark,
} from "#net/model/ifname.ts";
import { deriveMac } from "#net/model/mac.ts";
import type { Replication } from "#net/model/option-values.ts";
import type { NetworkOnHost, PlanNetwork } from "#net/plan/drivers/driver.ts";
import { wantVeth } from "#net/plan/drivers/veth.ts";
import { wantForwarding } from "#net/plan/forwarding.ts";
import type { GatewayLink, GatewayPrefix } from "#net/plan/nat/gateway-link.ts";
import { overlayRuleset } from "#net/plan/nat/masquerade.ts";
import { metadataChains } from "#net/plan/nat/metadata.ts";
import { restrictedOverlayChains } from "#net/plan/nat/restricted-ports.ts";
import { placePorts } from "#net/plan/overlay/bridges.ts";
import { confinementChains, confinementRules } from "#net/plan/overlay/confinement.ts";
import { meshChains, wantMesh, wayBackChains } from "#net/plan/overlay/mesh.ts";
import { espPayloadMtu, overlayMtu } from "#net/plan/overlay/mtu.ts";
import type { Transit } from "#net/plan/overlay/transit.ts";
import {
  type Target,
  type TargetNamespace,
  targetNamespace,
  wantAddress,
  wantFdb,
  wantLink,
  wantNeighbour,
  wantRoute,
} from "#net/plan/target.ts";

export const planOverlay: PlanNetwork = (on, target) => {
  const { network, node } = on;
  const nsName = overlayNs(network.vni);
  const ns = targetNamespace(target, nsName);
  const { mtuBytes: asked, replicate, cipher } = overlayOptions(network.options);
  const peers = [...on.remotes, ...(network.mesh?.others ?? [])];
  const hasIpv6 = network.subnets.some(({ subnet }) => subnet.includes(":"));
  const underlayMtuBytes = on.underlayMtuBytes(peers);
  const packetBytes = cipher === undefined ? underlayMtuBytes : espPayloadMtu(underlayMtuBytes, node.vtep, on.espInUdp);
  const mtuBytes = overlayMtu(packetBytes, node.vtep, asked, hasIpv6);
  const alias = mark(network.id);
  const mac = network.mesh?.self.mac ?? deriveMac(network.id);
  // Every node has the gateway's IPv6 address, so duplicate address detection would fail.
  ns.sysctls.set("net/ipv6/conf/all/accept_dad", "0").set("net/ipv6/conf/default/accept_dad", "0");
  // This namespace only forwards, so the kernel need not look for a socket for each packet.
  ns.sysctls.set("net/ipv4/ip_early_demux", "0");
  // No rule here filters bridged packets, so they need not be tracked by conntrack.
  if (on.bridgeNetfilter)
    ns.sysctls.set("net/bridge/bridge-nf-call-iptables", "0").set("net/bridge/bridge-nf-call-ip6tables", "0");
  wantLink(ns, { name: OVERLAY_BRIDGE, kind: "bridge", mac, mtuBytes, master: "", alias });
  wantLink(ns, {
    name: OVERLAY_VXLAN,
    kind: "vxlan",
    mac: "",
    mtuBytes,
    master: OVERLAY_BRIDGE,
    noLearning: true,
    alias,
    ...(replicate === "multicast" && { noBroadcast: true }),
    // A new VTEP replaces the device, so its filter never has to be removed.
    ...(node.vtep === node.tunnel?.address && { tunnelFilters: "" as const }),
    vxlan: {
      vni: network.vni,
      port: overlayPort(node.dataPathPort, cipher),
      local: node.vtep,
      // ESP has a better one, which is still correct after NAT.
      udpChecksum: cipher === undefined,
    },
  });
  for (const { subnet, gateway } of network.subnets)
    wantAddress(ns, OVERLAY_BRIDGE, `${gateway}/${splitPrefix(subnet).length}`);
  wantPorts(target, ns, on, mtuBytes);
  wantRemotes(ns, on);
  wantReplication(ns, on, replicate);
  const { mesh } = network;
  if (mesh !== undefined) wantMesh(ns, network, mesh, on.remotes);
  ns.ruleset = overlayRuleset(
    [
      ...(mesh === undefined ? [] : meshChains(network, mesh)),
      ...restrictedOverlayChains(on),
      ...metadataChains(on.metadata, network.internal ? [] : [OVERLAY_BRIDGE], on.attachments),
    ],
    !network.internal,
    ns,
    overlayMtu(packetBytes, node.vtep, asked, false),
    [...wayBackChains(network), ...confinementChains(network)],
    confinementRules(network),
  );
  return on.transit === undefined ? undefined : wantTransit(target, ns, on, on.transit, mtuBytes);
};

/**
 * Adds the veths of the containers. When there are more containers than a bridge has ports, further bridges are added,
 * each joined to br0 by a veth. The result is a star, so there are no loops.
 */
const wantPorts = (target: Target, ns: TargetNamespace, on: NetworkOnHost, mtuBytes: number): void => {
  const { network, attachments, portsPerBridge } = on;
  const nsName = overlayNs(network.vni);
  const placed = placePorts(
    attachments.map(({ container, attachment }) =>
      on.masterOf(nsName, hostEndName(container.netns, attachment.ifname)),
    ),
    portsPerBridge,
    (n) => on.masterOf(nsName, joinOuterName(network.vni, n)) === OVERLAY_BRIDGE,
  );
  attachments.forEach((local, i) => {
    const n = placed[i]!;
    wantVeth(target, local, { ns: nsName, bridge: overlayBridge(n), mtuBytes, isolated: false });
    if (n > 0) wantFdb(ns, { link: joinOuterName(network.vni, n), mac: local.attachment.mac, vtep: "" });
  });
  const alias = mark(network.id);
  for (const n of new Set(placed)) {
    if (n === 0) continue;
    const link = { mtuBytes, master: "", alias } as const;
    const [bridge, outer, inner] = [overlayBridge(n), joinOuterName(network.vni, n), joinInnerName(n)];
    wantLink(ns, { ...link, name: bridge, kind: "bridge", mac: deriveMac(`${network.id} ${bridge}`) });
    // Only br0 may answer for the gateway. By default the kernel answers for all addresses of a namespace on every
    // link.
    ns.sysctls.set(`net/ipv4/conf/${bridge}/arp_ignore`, "8").set(`net/ipv6/conf/${bridge}/disable_ipv6`, "1");
    const pair = { ...link, kind: "veth", mac: "" } as const;
    const peer = { ns: nsName, name: inner };
    const join = { ...pair, noLearning: true } as const;
    wantLink(ns, {
      ...join,
      name: outer,
      master: OVERLAY_BRIDGE,
      noFlood: true,
      alias: peerMark(nsName, inner),
      peer,
    });
    // This port floods: MACs that this bridge does not know are on br0 or behind it.
    wantLink(ns, { ...join, name: inner, master: bridge });
  }
};

const wantRemotes = (ns: TargetNamespace, on: NetworkOnHost): void => {
  for (const { mac, vtep, ipv4, ipv6 } of on.remotes) {
    wantFdb(ns, { link: OVERLAY_VXLAN, mac, vtep });
    for (const ip of [ipv4, ipv6]) if (ip !== "") wantNeighbour(ns, { link: OVERLAY_VXLAN, ip, mac });
  }
};

/**
 * Head-end replication: the sender copies multicast and broadcast frames to every node of the network. The device still
 * answers neighbour requests itself. An entry for unknown MACs (all zeros) also replicates frames for containers that
 * no longer exist.
 */
const wantReplication = (ns: TargetNamespace, { remotes }: NetworkOnHost, replicate: Replication): void => {
  if (replicate === "none") return;
  const mac = replicate === "broadcast" ? BROADCAST_MAC : ZERO_MAC;
  for (const { vtep } of remotes) wantFdb(ns, { link: OVERLAY_VXLAN, mac, vtep });
};

const wantTransit = (
  target: Target,
  ns: TargetNamespace,
  { network }: NetworkOnHost,
  transit: Transit,
  mtuBytes: number,
): GatewayLink => {
  const host = targetNamespace(target, "");
  const nsName = overlayNs(network.vni);
  const link = egressName(network.vni);
  wantLink(host, {
    name: link,
    kind: "veth",
    mac: "",
    mtuBytes,
    master: "",
    alias: peerMark(nsName, OVERLAY_UPLINK),
    peer: { ns: nsName, name: OVERLAY_UPLINK },
  });
  const up = { name: OVERLAY_UPLINK, kind: "veth", mac: "", mtuBytes, master: "" } as const;
  wantLink(ns, { ...up, alias: mark(network.id) });
  const subnets = network.subnets.map(({ subnet }) => subnet);
  const prefixes: GatewayPrefix[] = [];
  const families = [...new Set(subnets.map((subnet) => familyOf(splitPrefix(subnet).address)))];
  for (const family of families) {
    for (const pair of family === 4 ? [transit[4], ...transit.former] : [transit[6]]) {
      const { length } = splitPrefix(pair.prefix);
      wantAddress(host, link, `${pair.host}/${length}`);
      wantAddress(ns, OVERLAY_UPLINK, `${pair.overlay}/${length}`);
      prefixes.push({ prefix: pair.prefix, masquerade: true, routed: false });
    }
    // Masquerading chooses the address that is in the gateway's prefix, so new connections get no former one.
    const via = transit[family].host;
    wantRoute(ns, { table: MAIN_TABLE, destination: DEFAULT_ROUTE[family], via, link: OVERLAY_UPLINK });
  }
  wantForwarding(
    host,
    prefixes.map(({ prefix }) => prefix),
  );
  wantForwarding(ns, subnets);
  const ingress = network.mesh && { ingressAddresses: families.map((family) => transit[family].host) };
  return { link, prefixes, internal: false, isTransit: true, ...ingress };
};
