// Planted faults that leave the same evidence as another cause would.

import {
  app,
  type Change,
  chain,
  filter,
  ip,
  iptables,
  network,
  qdisc,
  script,
  sysctl,
} from "#test-cluster/faults/planted/changes.ts";
import {
  beforeConntrack,
  oddChain,
  oldDrops,
  PORTS,
  passingFilters,
  pinned,
  tc,
  unlistedClamp,
} from "#test-cluster/faults/planted/oddities.ts";
import {
  CLIENT,
  DEAD_LINK,
  IN_LAB,
  LAB_PAIR,
  LOCAL_PAIR,
  PUBLISHED,
  type Row,
  row,
  SERVER,
  TO_OUTSIDE,
  TO_WEB,
} from "#test-cluster/faults/planted/rows/row.ts";
import { OUTSIDE, runIn, SILENT } from "#test-cluster/faults/planted/site.ts";
import { startInNode } from "#test-cluster/harness/namespaces/namespace-hosts.ts";

const without = (words: string): RegExp => new RegExp(`^(?!.*(${words}))`);

const APP_TO_OUTSIDE = `app ${OUTSIDE.server}:80`;
const NO_VXLAN = filter("switch", "forward", "udp dport 4789 drop");
const SILENT_SERVER = filter("router", "input", "tcp dport 80 drop");
const OTHER_PORT = filter(SERVER, "postrouting", "tcp sport 80 tcp sport set 81");
const SHOT = "bpf da bytecode '1,6 0 0 2'";
const MIRROR = "protocol ip u32 match ip dport 80 0xffff action mirred egress mirror dev vpn0";
const BRIDGE = network("-d bridge --subnet 10.76.0.0/24 -o com.docker.network.bridge.name=brlab");
const MACVLAN = [network("-d macvlan -o parent=eth0 --subnet 10.78.0.0/24"), ...LAB_PAIR];
const NO_ARP = filter("switch", "forward", "arp saddr ip 10.78.0.0/24 drop");
const NO_REDIRECTS = oddChain("router", "filter hook output priority 0", "icmp type redirect drop");
const ALIAS = oddChain("node1", "nat hook prerouting priority -150", `ip daddr 203.0.113.11 dnat to ${OUTSIDE.server}`);
const SERVICE_ADDRESS = [
  ip("node1", "addr", "10.98.9.9/32 dev lo"),
  oddChain("node1", "nat hook postrouting priority 50", `ip saddr != $NODE1 tcp dport 80 snat to 10.98.9.9`),
];
const ROUTED_BACK = ip("router", "route", "10.98.9.9 via $NODE1");
const HTTP_SHOT = "egress protocol ip bpf da bytecode '4,40 0 0 36,21 0 1 80,6 0 0 2,6 0 0 0'";
const dnat = (rule: string): Change => oddChain("node1", "nat hook prerouting priority -150", rule);
const forwarding = (place: string, side: string, match: string): Change[] => [
  DEAD_LINK(place),
  passingFilters(place),
  chain(place, "netdev", `filter hook ${side} device eth0 priority 0`, `${match} fwd to vpn0`),
];
const TUNNEL_END = "name vpn0 address 02:00:00:00:00:77 arp off";
const tunnel: Change = (site) =>
  script(
    "router",
    `ip link add ${TUNNEL_END} up type veth peer ${TUNNEL_END} netns ${site.agentPid("node1")}`,
    "ip link del vpn0",
  )(site);
/** The answers return by eth0. */
const ONE_WAY_TUNNEL = [tunnel, script("node1", "ip link set vpn0 up; ip route add 203.0.113.0/24 dev vpn0")];
/** The tunnel overrides the subnet of a link. */
const TUNNEL_TO_LAN = [...ONE_WAY_TUNNEL, ip("node1", "addr", "203.0.112.1/23 dev eth0")];

/** The router pings node2 for at most 30 seconds. */
const noise: Change = (site) => {
  const pid = startInNode(site.node("node3"), ["ping", "-qi0.02", "-w30", site.node("node2").ipv4], "noise.log");
  return () => runIn(site, "switch", `kill ${pid} || :`);
};

export const LOOKALIKE_ROWS: readonly Row[] = [
  row(
    "a silent server behind a pinned gateway that ignores pings",
    TO_OUTSIDE,
    [pinned("node1", "$ROUTER", "router"), filter("router", "input", "drop")],
    "no cause at outside",
    /203\.0\.113\.10/,
    without("permanent"),
  ),
  row(
    "dropped VXLAN to a node that is pinned to the router",
    TO_WEB,
    [NO_REDIRECTS, pinned("node1", "$NODE2", "router"), NO_VXLAN],
    "lost_between_nodes between node1 and node2",
    /4789/,
    without("ip neigh del"),
  ),
  row(
    "dropped VXLAN on a route by the router",
    TO_WEB,
    [NO_REDIRECTS, ip("node1", "route", "$NODE2 via $ROUTER"), NO_VXLAN],
    "lost_between_nodes between node1 and node2",
    /Allow.*4789/,
  ),
  row(
    "a node that routes the answers for a bridge back out",
    APP_TO_OUTSIDE,
    [BRIDGE, app(IN_LAB), ip("node1", "route", "10.76.0.0/25 via $ROUTER")],
    "wrong_route on node1",
    /node1/,
    /route.*brlab/,
    without("ip_forward"),
  ),
  row(
    "a routing rule that skips the main table",
    TO_OUTSIDE,
    [ip("node1", "rule", `pref 9 to ${OUTSIDE.server} goto 32767`)],
    "no_route on node1",
    /routing rule/,
    /main/,
  ),
  row(
    "a silent server on a route by a second network",
    APP_TO_OUTSIDE,
    [
      BRIDGE,
      app(`${IN_LAB} --network n_front`),
      script(
        "app",
        `ip route show default | grep -q 10.76.0.1 && via=10.77.0.1 || via=10.76.0.1; ip route add ${OUTSIDE.server} via $via`,
      ),
      SILENT_SERVER,
    ],
    "filtered_outside on node1",
    /203\.0\.113\.10/,
    without("route del"),
  ),
  row(
    "a full queue behind a mark that selects no new route",
    TO_WEB,
    [
      oddChain(CLIENT, "filter hook output priority 0", "tcp dport 80 meta mark set 7"),
      ip(CLIENT, "rule", "pref 9 fwmark 7 blackhole"),
      qdisc(CLIENT, "eth0", "pfifo limit 0"),
    ],
    "qdisc in n_client.1",
    /pfifo/,
  ),
  row(
    "a changed port in a server without conntrack",
    TO_WEB,
    [...beforeConntrack(SERVER, "notrack"), OTHER_PORT],
    "foreign_translation in n_web.1",
    /sport set/,
  ),
  row(
    "a changed port before a rule without a text",
    TO_WEB,
    [filter(SERVER, "output", "tcp sport 80 tcp sport set 81"), unlistedClamp(SERVER, "POSTROUTING")],
    "foreign_translation in n_web.1",
    /sport set/,
  ),
  row(
    "a damaged header behind a rule without a text",
    TO_WEB,
    [unlistedClamp(CLIENT, "OUTPUT"), filter("switch", "forward", "udp dport 4789 @th,320,16 set 1")],
    "bad_checksum in n_web.1",
    /checksum/,
    without("0odd"),
  ),
  row(
    "no masquerading for a client without conntrack",
    APP_TO_OUTSIDE,
    [
      network("-d bridge -o com.docker.network.bridge.enable_ip_masquerade=false"),
      app(IN_LAB),
      ...beforeConntrack("app", "notrack"),
    ],
    "not_masqueraded on node1",
    /enable_ip_masquerade/,
  ),
  row(
    "entries that expire in a zone for both directions",
    TO_OUTSIDE,
    [
      ...beforeConntrack("node1", "ct zone set 5"),
      sysctl("node1", "net.netfilter.nf_conntrack_tcp_timeout_syn_sent", "0"),
    ],
    "untracked on node1",
    /syn_sent is 0/,
  ),
  row(
    "a stateful firewall for answers that are not tracked",
    TO_OUTSIDE,
    [
      ...beforeConntrack(CLIENT, "notrack"),
      filter(CLIENT, "input", "policy drop; iif lo accept; ct state established accept"),
    ],
    "firewall_rule in n_client.1",
    /policy drop/,
    /notrack/,
  ),
  row(
    "a published port that is not tracked",
    PUBLISHED,
    [chain("node1", "ip", "filter hook prerouting priority raw", "tcp dport 8080 notrack")],
    "untracked on node1",
    /notrack/,
  ),
  row(
    "a TTL that iptables-legacy lowers behind a rule that raises it",
    TO_OUTSIDE,
    [
      oddChain(CLIENT, "filter hook output priority 0", "ip ttl set 128"),
      iptables("node1", "PREROUTING -t mangle -p tcp --dport 80 -j TTL --ttl-set 1", "iptables-legacy"),
    ],
    "ttl on node1",
    /TTL/,
    /iptables-legacy/,
    without("odd"),
  ),
  row(
    "a rule that lowers a small but sufficient TTL",
    TO_OUTSIDE,
    [sysctl(CLIENT, "net.ipv4.ip_default_ttl", "20"), filter("node1", "prerouting", "tcp dport 80 ip ttl set 1")],
    "ttl on node1",
    /ttl set 1/,
  ),
  row(
    "a filter behind a translation that works",
    `${CLIENT} 203.0.113.11:80`,
    [ALIAS, tc("node1", "eth0", HTTP_SHOT)],
    "tc_filter on node1",
    /tc filter del/,
  ),
  row(
    "no default route behind a translation that works",
    `${CLIENT} 203.0.113.11:80`,
    [ALIAS, script("node1", "ip route del default", "ip route add default via $ROUTER")],
    "no_route on node1",
    /no default route/,
  ),
  row(
    "dropped VXLAN behind a change of the port that works",
    `${CLIENT} ${SERVER}:81`,
    [oddChain(CLIENT, "nat hook output priority -150", "tcp dport 81 dnat to :80"), NO_VXLAN],
    "lost_between_nodes between node1 and node2",
    /Allow.*4789/,
  ),
  row(
    "a filter for answers to a source that works",
    TO_OUTSIDE,
    [...SERVICE_ADDRESS, ROUTED_BACK, tc(CLIENT, "eth0", `ingress protocol ip ${SHOT}`)],
    "tc_filter in n_client.1",
    /tc filter/,
  ),
  row(
    "a silent server and a source that works",
    TO_OUTSIDE,
    [...SERVICE_ADDRESS, ROUTED_BACK, SILENT_SERVER],
    "no cause at outside",
    /203\.0\.113\.10/,
    without("Delete the rule"),
  ),
  row(
    "a source of the node that is not routed back",
    TO_OUTSIDE,
    SERVICE_ADDRESS,
    "foreign_translation on node1",
    /snat to 10\.98\.9\.9/,
  ),
  row(
    "a switch that drops ARP behind filters that pass all",
    "app srv:80",
    [...MACVLAN, passingFilters("app"), ...oldDrops("srv"), NO_ARP],
    "no_neighbour in app",
    /switch/,
    without("(filter|qdisc) del"),
  ),
  row(
    "a filter against ARP behind one that passes all",
    "app srv:80",
    [BRIDGE, ...LOCAL_PAIR, passingFilters("app"), ...oldDrops("app"), tc("srv", "eth0", `ingress ${SHOT}`)],
    "tc_filter in srv",
    /in srv has a tc filter on ingress/,
  ),
  row(
    "a rule against ARP on a special route",
    TO_OUTSIDE,
    [
      ip("router", "addr", "10.98.9.3/32 dev eth0"),
      ip("node1", "route", `${OUTSIDE.server} via 10.98.9.3 dev eth0 onlink`),
      chain("node1", "arp", "filter hook output priority 0", "arp daddr ip 10.98.9.3 drop"),
    ],
    "firewall_rule on node1",
    /table arp planted/,
  ),
  row(
    "a full queue behind a mirror",
    APP_TO_OUTSIDE,
    [
      app(),
      script("app", "ping -c1 -W2 10.77.0.1"),
      DEAD_LINK("app"),
      tc("app", "eth0", `egress ${MIRROR}`),
      qdisc("app", "eth0", "pfifo limit 0"),
    ],
    "qdisc in app",
    /pfifo/,
  ),
  row(
    "a filter in the server behind a mirror on the bridge",
    "app srv:80",
    [
      BRIDGE,
      ...LOCAL_PAIR,
      DEAD_LINK("node1"),
      sysctl("node1", "net.bridge.bridge-nf-call-iptables", "0"),
      tc("node1", PORTS, `ingress ${MIRROR}`),
      tc("srv", "eth0", `ingress protocol ip ${SHOT}`),
    ],
    "tc_filter in srv",
    /in srv has a tc filter/,
  ),
  row(
    "a drop of iptables-legacy behind a busy rule",
    TO_WEB,
    [
      iptables("node2", "INPUT -p udp --dport 4789 -j DROP", "iptables-legacy"),
      iptables("node2", "INPUT -s $ROUTER -p icmp -j DROP", "iptables-legacy"),
      noise,
    ],
    "firewall_rule on node2",
    /--dport 4789 -j DROP/,
    without("icmp"),
  ),
  row("DNAT to a server that answers", `${CLIENT} 203.0.113.11:80`, [ALIAS]),
  row(
    "DNAT to a server that drops the port",
    `${CLIENT} 203.0.113.11:80`,
    [ALIAS, SILENT_SERVER],
    "filtered_outside on node1",
    /Allow TCP port 80 .* of 203\.0\.113\.10/,
    without("Delete the rule"),
  ),
  row(
    "DNAT to a server that is off",
    `${CLIENT} 203.0.113.11:80`,
    [dnat(`ip daddr 203.0.113.11 dnat to ${SILENT}`)],
    "no cause at outside",
    /Check.*203\.0\.113\.99/,
    /dnat to/,
    without("Delete the rule"),
  ),
  row(
    "DNAT away from a server that answers",
    TO_OUTSIDE,
    [dnat(`tcp dport 80 dnat to ${SILENT}`)],
    "foreign_translation on node1",
    /dnat to/,
    /Delete the rule/,
  ),
  row(
    "fwd on ingress beside filters that pass all",
    TO_WEB,
    forwarding("node2", "ingress", "udp dport 4789"),
    "foreign_translation on node2",
    /fwd to "vpn0"/,
    without("filter del"),
  ),
  row(
    "fwd on egress beside filters that pass all",
    TO_OUTSIDE,
    forwarding("node1", "egress", "tcp dport 80"),
    "foreign_translation on node1",
    /fwd to "vpn0"/,
    without("filter del"),
  ),
  row(
    "fwd to a link that is down beside filters that pass all",
    TO_WEB,
    [...forwarding("node2", "ingress", "udp dport 4789"), script("node2", "ip link set vpn0 down")],
    "foreign_translation on node2",
    /fwd to "vpn0"/,
    without("filter del"),
  ),
  row("a one-way tunnel", TO_OUTSIDE, ONE_WAY_TUNNEL),
  row(
    "a one-way tunnel to a server that is off",
    TO_OUTSIDE,
    [...ONE_WAY_TUNNEL, filter("router", "input", `ip daddr ${OUTSIDE.server} drop`)],
    "no cause at outside",
    /203\.0\.113\.10/,
    /vpn0/,
    without("route del"),
  ),
  row("a one-way tunnel to the LAN", TO_OUTSIDE, TUNNEL_TO_LAN),
  row(
    "a one-way tunnel to the LAN and a dropped port",
    TO_OUTSIDE,
    [...TUNNEL_TO_LAN, SILENT_SERVER],
    "filtered_outside on node1",
    /Allow TCP port 80/,
    without("route del"),
  ),
  row(
    "a one-way tunnel to the LAN with a filter",
    TO_OUTSIDE,
    [...TUNNEL_TO_LAN, tc("node1", "vpn0", HTTP_SHOT)],
    "tc_filter on node1",
    /tc filter del/,
  ),
  row(
    "a one-way route between nodes without VXLAN and pings",
    TO_WEB,
    [
      NO_REDIRECTS,
      ip("node1", "route", "$NODE2 via $ROUTER"),
      NO_VXLAN,
      sysctl("node2", "net.ipv4.icmp_echo_ignore_all", "1"),
    ],
    "lost_between_nodes between node1 and node2",
    /Allow.*4789/,
  ),
];
