// Planted faults with which a request leaves its node, and no answer can return.
import { type Change, chain, script, sysctl } from "#test-cluster/faults/planted/changes.ts";
import { CLIENT, type Row, row, TO_OUTSIDE } from "#test-cluster/faults/planted/rows/row.ts";
import { OUTSIDE, SILENT } from "#test-cluster/faults/planted/site.ts";

const FLUSH = "ip neigh flush dev eth0";
/** The node knows the router's MAC, and the router must ask for the node's. It does so from the server's address. */
const ROUTER_ASKS = [
  script(
    "node1",
    "busybox ping -c1 -W2 $ROUTER; ip neigh change $ROUTER dev eth0 nud noarp",
    "ip neigh del $ROUTER dev eth0",
  ),
  script("router", ":", FLUSH),
];
const asked = (change: Change): Change[] => [...ROUTER_ASKS, change, script("router", FLUSH)];
const ignore = (value: string): Change => sysctl("node1", "net.ipv4.conf.eth0.arp_ignore", value);
const SECOND_SUBNET = [
  script("router", "ip addr add 10.99.0.3/24 dev eth0", "ip addr del 10.99.0.3/24 dev eth0"),
  script(
    "node1",
    `ip addr add 10.99.0.1/24 dev eth0; ip route add ${OUTSIDE.server} via 10.99.0.3 src $NODE1`,
    `ip route del ${OUTSIDE.server}; ip addr del 10.99.0.1/24 dev eth0`,
  ),
];

export const WAY_BACK_ROWS: readonly Row[] = [
  row(
    "ARP from another subnet is ignored",
    TO_OUTSIDE,
    asked(ignore("2")),
    "arp_ignored on node1",
    /node1/,
    /arp_ignore=2/,
  ),
  row(
    "a rule drops ARP requests",
    TO_OUTSIDE,
    asked(chain("node1", "arp", "filter hook input priority 0", "arp operation request drop")),
    "firewall_rule on node1",
    /node1/,
    /table arp planted/,
  ),
  row(
    "an uplink without ARP",
    TO_OUTSIDE,
    [script("node1", "ip link set eth0 arp off", "ip link set eth0 arp on")],
    "arp_ignored on node1",
    /node1/,
    /NOARP/,
  ),
  row(
    "masquerading to an address that gets no answer",
    TO_OUTSIDE,
    [...SECOND_SUBNET, chain("router", "ip", "filter hook output priority 0", "ip daddr 10.99.0.1 drop")],
    "source_address on node1",
    /source address 10\.99\.0\.1/,
  ),
  row(
    "a silent target and a harmless arp_ignore",
    `${CLIENT} ${SILENT}:80`,
    asked(ignore("1")),
    "no cause at outside",
    /nothing comes back/,
  ),
  row("masquerading to a second address that works", TO_OUTSIDE, SECOND_SUBNET),
];
