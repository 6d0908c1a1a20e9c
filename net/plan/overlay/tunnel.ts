// The WireGuard link between nodes (docs/design/tunnels.md). Each packet in it has an address of the tunnels' subnet at one end at least.

import { familyOf, hostPrefix, splitPrefix } from "#net/model/cidr.ts";
import { overlayPorts } from "#net/model/encryption.ts";
import type { NodeDataPath } from "#net/model/host-networks.ts";
import { type HostState, NO_FOREIGN_RULES } from "#net/model/host-state.ts";
import { mark, TUNNEL_LINK } from "#net/model/ifname.ts";
import { MOVE_PORTS } from "#net/model/move-ports.ts";
import { TUNNEL_PRIORITY } from "#net/model/wireguard.ts";
import { wantForwarding } from "#net/plan/forwarding.ts";
import { anyOf, type Chain, ipOf, quoted } from "#net/plan/nat/ruleset.ts";
import { earlyPrerouting } from "#net/plan/nat/shared-chains.ts";
import { UNKNOWN_SENDER } from "#net/plan/overlay/vxlan-senders.ts";
import { LOOSE_RP_FILTER, ownRulePriority } from "#net/plan/routing/common.ts";
import { type TargetNamespace, wantAddress, wantLink, wantRoute, wantRule } from "#net/plan/target.ts";

const TUNNEL_TABLE = 29_815;
/** Above the default metrics of both families. */
const FALLBACK_METRIC = 2_048;
/** After `lateInput`, which refuses connections to published ports without backends. */
const AFTER_REFUSALS = "filter hook input priority 201";
/** ICMP, TCP, ESP and ICMPv6. */
const OTHER_PROTOCOLS = "{ 1, 6, 50, 58 }";
/** In nft's syntax. */
const PRIORITY = `${(TUNNEL_PRIORITY >>> 16).toString(16)}:${(TUNNEL_PRIORITY & 0xffff).toString(16)}`;

export const wantTunnel = (
  host: TargetNamespace,
  { tunnel, dataPathPort }: NodeDataPath,
  { foreignRules = NO_FOREIGN_RULES }: HostState,
): void => {
  if (tunnel === undefined) return;
  const { address, subnet, mtuBytes, plainVteps, mayRelay } = tunnel;
  const [link, table, family] = [TUNNEL_LINK, TUNNEL_TABLE, familyOf(address)];
  const alias = mark("tunnel");
  wantLink(host, {
    name: link,
    kind: "wireguard",
    mac: "",
    master: "",
    mtuBytes,
    alias,
    wireguard: tunnel,
    tunnelFilters: `${dataPathPort} ${subnet}`,
  });
  wantAddress(host, link, `${address}/${splitPrefix(subnet).length}`);
  for (const destination of [subnet, ...plainVteps.map(hostPrefix)]) {
    wantRoute(host, { table, destination, via: "", link });
    // It outlasts the link, so that packets never take the default route.
    wantRoute(host, { table, destination, via: "", link: "", metric: FALLBACK_METRIC });
  }
  const rule = { family, priority: ownRulePriority(foreignRules[family]), mark: 0, table };
  wantRule(host, { ...rule, from: subnet });
  wantRule(host, { ...rule, from: "", to: subnet });
  if (mayRelay) wantForwarding(host, [subnet]);
  if (family === 6) return;
  // WireGuard checks the sources itself.
  host.sysctls.set(`net/ipv4/conf/${link}/rp_filter`, LOOSE_RP_FILTER);
  host.sysctls.set(`net/ipv4/conf/${link}/forwarding`, "1");
};

/**
 * Keeps the tunnel's packets inside of it, also while its link is missing, and keeps the networks and the programs of different hosts apart.
 * No rule names a peer, so none changes when a node joins.
 */
export const tunnelChains = (
  { tunnel, vtep, dataPathPort }: NodeDataPath,
  gatewayLinks: readonly string[],
): Chain[] => {
  if (tunnel === undefined) return [];
  const { subnet, address, publicVtep } = tunnel;
  const [ip, link] = [ipOf(address), `"${TUNNEL_LINK}"`];
  const inside = anyOf(quoted([TUNNEL_LINK, "lo", ...gatewayLinks]));
  const confine = (way: string): string[] =>
    ["saddr", "daddr"].map((end) => `${ip} ${end} ${subnet} ${way} != ${inside} drop`);
  const ports = anyOf(overlayPorts(dataPathPort).map(String));
  const closed = vtep === address ? [`udp dport ${ports} iifname != ${link} goto unknown_sender`] : [];
  const icmp = ip === "ip" ? "icmp" : "icmpv6";
  // The tunnel bypasses the NAT gateway, so the host does that translation itself.
  const translateIn = publicVtep ? [`iifname ${link} ${ip} daddr ${publicVtep} ${ip} daddr set ${vtep}`] : [];
  const translateOut = publicVtep ? [`oifname ${link} ${ip} saddr ${vtep} ${ip} saddr set ${publicVtep}`] : [];
  const redirects = `oifname ${link} ${icmp} type ${ip === "ip" ? "redirect" : "nd-redirect"} drop`;
  return [
    // The link's filter has changed the type of packets that must not pass without these rules.
    earlyPrerouting([...confine("iifname"), ...translateIn, `iifname ${link} meta pkttype set host`]),
    ...(closed.length > 0 ? [UNKNOWN_SENDER] : []),
    // Published ports are translated before, so these are the ports of the host's own programs.
    {
      name: "tunnel_ports",
      rules: ["ct direction reply return", `tcp dport ${MOVE_PORTS.first}-${MOVE_PORTS.last} return`, "drop"],
    },
    {
      name: "tunnel_input",
      hook: AFTER_REFUSALS,
      rules: [...closed, `meta l4proto tcp iifname ${link} jump tunnel_ports`],
    },
    // The receiver's filter would drop these packets too, but a trace can't tell why.
    {
      name: "tunnel_protocols",
      rules: [`udp dport ${ports} return`, `meta l4proto ${OTHER_PROTOCOLS} return`, "drop"],
    },
    {
      name: "tunnel_forward",
      hook: "filter hook forward priority 0",
      rules: [
        `iifname ${link} oifname != ${inside} drop`,
        `oifname ${link} iifname != ${inside} drop`,
        // The tunnel ends behind the firewalls of other hosts, so containers may only answer in it.
        `oifname ${link} ct direction reply accept`,
        `oifname ${link} iifname != ${link} drop`,
      ],
    },
    // After the translation of sources (100). The link's filter drops forwarded packets that lack the priority.
    {
      name: "tunnel_postrouting",
      hook: "filter hook postrouting priority 200",
      rules: [
        ...confine("oifname"),
        redirects,
        ...translateOut,
        `oifname ${link} meta priority set ${PRIORITY} jump tunnel_protocols`,
      ],
    },
  ];
};
