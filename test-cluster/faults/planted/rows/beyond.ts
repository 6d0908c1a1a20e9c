// Planted faults in switches, routers and firewalls outside, which only a comparison of packets can name.
import { app, type Change, filter, ip, network, script, server, sysctl } from "#test-cluster/faults/planted/changes.ts";
import {
  CLIENT,
  DEAD_LINK,
  IN_LAB,
  type Row,
  row,
  socat,
  TO_OUTSIDE,
  TO_WEB,
} from "#test-cluster/faults/planted/rows/row.ts";
import { OUTSIDE, SILENT } from "#test-cluster/faults/planted/site.ts";

const atSwitch = (rules: string): Change => filter("switch", "forward", rules);
const atServer = (rules: string): Change => filter("router", "input", rules);
const WITH_DATA = "tcp flags & psh == psh";
/** The bit is the flag PSH of the inner packet. */
const NO_DATA_IN_VXLAN = atSwitch("udp dport 4789 @th,508,1 1 drop");

const spareLink = (address: string): Change =>
  script(
    "node1",
    `ip link add eth3 up type veth peer eth4; ip link set eth4 up; ip addr add ${address} dev eth3`,
    "ip link del eth3",
  );

const FROM_LAN = `app ${OUTSIDE.server}:80`;
/** `app` is on a macvlan in a subnet that node1 and the router (10.78.0.3) have too. */
const onLan = (parent: string, gateway: string): Change[] => [
  ip("router", "addr", "10.78.0.3/24 dev eth0"),
  ip("node1", "addr", "10.78.0.2/24 dev eth0"),
  ip("node1", "route", `${OUTSIDE.server} via 10.78.0.3`),
  network(`-d macvlan -o parent=${parent} --subnet 10.78.0.0/24 --gateway ${gateway}`),
  app(`${IN_LAB} --ip 10.78.0.70`),
];
const LAN = onLan("eth0", "10.78.0.3");

export const BEYOND_ROWS: readonly Row[] = [
  row(
    "outside, a security group without the port",
    TO_OUTSIDE,
    [atServer("tcp dport 80 drop")],
    "filtered_outside on node1",
    /TCP port 80 is dropped/,
  ),
  row(
    "outside, an allowlist",
    TO_OUTSIDE,
    [atServer("ip saddr $NODE1 tcp dport 80 drop")],
    "source_filtered on node1",
    /from node2/,
    /allowlist/,
  ),
  row(
    "outside, an allowlist that resets",
    TO_OUTSIDE,
    [atServer("ip saddr $NODE1 tcp dport 80 reject with tcp reset")],
    "refused_outside on node1",
    /from node2/,
    /allowlist/,
  ),
  row(
    "outside, no route back",
    TO_OUTSIDE,
    [ip("router", "route", "blackhole $NODE1")],
    "source_filtered on node1",
    /from node2/,
    /route back/,
  ),
  row(
    "outside, a filter for the TTL",
    TO_OUTSIDE,
    [atServer("ip ttl lt 64 drop")],
    "filtered_outside on node1",
    /TTL decides/,
  ),
  row(
    "outside, a stateless ACL",
    TO_OUTSIDE,
    [atSwitch("tcp sport 80 tcp dport gt 32767 drop")],
    "filtered_outside on node1",
    /ephemeral ports/,
  ),
  row(
    "outside, a filter for TCP options",
    TO_OUTSIDE,
    [atServer("tcp option timestamp exists drop")],
    "tcp_options on node1",
    /tcp_timestamps/,
  ),
  row("outside, an ACL for just the ports of Linux", TO_OUTSIDE, [atSwitch("tcp sport 80 tcp dport gt 60999 drop")]),
  row(
    "outside, a dead member of a bond",
    TO_OUTSIDE,
    [atSwitch("tcp dport 80 tcp sport & 2 == 2 drop")],
    "flows_lost",
    /not random/,
  ),
  row(
    "outside, a gateway that discards",
    `${CLIENT} ${SILENT}:80`,
    [],
    "no cause at outside",
    /gateway \S+ answers pings/,
  ),
  row(
    "outside, a loss behind the gateway",
    `${CLIENT} 203.0.113.201:80`,
    [
      DEAD_LINK("router"),
      ip("router", "route", "203.0.113.201 dev vpn0"),
      sysctl("router", "net.ipv4.icmp_ratemask", "0"),
    ],
    "no cause at outside",
    /last router that reports it is 192\./,
  ),
  row(
    "outside, one of two uplinks is dead",
    TO_OUTSIDE,
    [
      ip("router", "addr", "10.9.8.1/24 dev eth0"),
      atServer("ip saddr 10.9.8.2 drop"),
      script(
        "node1",
        `ip link add eth3 up link eth0 type macvlan; ip addr add 10.9.8.2/24 dev eth3; ip route add ${OUTSIDE.server} via 10.9.8.1`,
        "ip link del eth3",
      ),
    ],
    "dead_uplink on node1",
    /by eth0 instead of eth3/,
  ),
  row(
    "outside, a reset for the first data",
    TO_OUTSIDE,
    [atServer(`tcp dport 80 ${WITH_DATA} reject with tcp reset`)],
    "middlebox on node1",
    /not from the program/,
  ),
  row(
    "outside, the request's data is dropped",
    TO_OUTSIDE,
    [atSwitch(`tcp dport 80 ${WITH_DATA} drop`)],
    "middlebox on node1",
    /never acknowledged/,
  ),
  row(
    "outside, the answer's data is dropped",
    TO_OUTSIDE,
    [atSwitch(`tcp sport 80 ${WITH_DATA} drop`)],
    "middlebox on node1",
    /has sent an answer/,
  ),
  row("outside, a firewall that passes only the port", TO_OUTSIDE, [
    atServer("ct state invalid drop; tcp dport 80 accept; drop"),
  ]),
  row(
    "underlay, data in VXLAN is dropped",
    TO_WEB,
    [NO_DATA_IN_VXLAN],
    "middlebox between node1 and node2",
    /never arrives at node2/,
    /inspects/,
  ),
  row(
    "underlay, data of an unknown protocol is dropped",
    `${CLIENT} srv:5432`,
    [server(socat("TCP-LISTEN:5432")), NO_DATA_IN_VXLAN],
    "middlebox between node1 and node2",
    /never arrives at node2/,
  ),
  row(
    "overlap, a second link",
    TO_OUTSIDE,
    [spareLink("203.0.113.9/30")],
    "subnet_overlap on node1",
    /203\.0\.113\.8\/30 of eth3 overlaps/,
  ),
  row(
    "overlap, a VPN",
    TO_OUTSIDE,
    [DEAD_LINK("node1"), ip("node1", "addr", "203.0.113.77/24 dev vpn0")],
    "subnet_overlap on node1",
    /of vpn0 overlaps/,
  ),
  row(
    "macvlan, a filter for ARP",
    FROM_LAN,
    [...LAN, atSwitch("arp saddr ip 10.78.0.70 drop")],
    "source_filtered on node1",
    /does not accept the container's/,
  ),
  row(
    "macvlan, a filter for sources",
    FROM_LAN,
    [...LAN, atSwitch("ip saddr 10.78.0.70 drop")],
    "source_filtered on node1",
    /anti-spoofing/,
  ),
  row(
    "macvlan, a wrong gateway",
    FROM_LAN,
    onLan("eth0", "10.78.0.254"),
    "wrong_gateway on node1",
    /--gateway 10\.78\.0\.3/,
  ),
  row(
    "macvlan, a wrong parent",
    FROM_LAN,
    [spareLink("10.9.8.2/24"), ...onLan("eth3", "10.78.0.3")],
    "wrong_parent on node1",
    /parent=eth0/,
  ),
  row("macvlan, a way out that works", FROM_LAN, LAN),
];
