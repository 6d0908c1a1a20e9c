// Planted faults that only a repeated or varied probe shows, each beside what looks like it.
import { app, type Change, filter, script, server } from "#test-cluster/faults/planted/changes.ts";
import { dnsmasq } from "#test-cluster/faults/planted/rows/lookups.ts";
import {
  CLIENT,
  type Expected,
  type Row,
  row,
  TO_OUTSIDE,
  TO_SHOP,
  TO_WEB,
  using,
} from "#test-cluster/faults/planted/rows/row.ts";
import { OUTSIDE, SILENT } from "#test-cluster/faults/planted/site.ts";

const queries = (match: string): Change =>
  filter("router", "input", `ip daddr ${OUTSIDE.resolver} udp dport 53 ${match} drop`);
const LOSSY = queries("numgen inc mod 4 == 3");
const LOOKUPS = "seq 20 | xargs -I N curl -fs -m 0.3 http://shop.example/";

const closing = (name: string, program: string, ...expected: Expected): Row =>
  using(
    "curl -fs -m 1 http://srv:9000/",
    row(
      name,
      `${CLIENT} http://srv:9000/`,
      [server(`socat TCP-LISTEN:9000,fork,reuseaddr SYSTEM:'${program}'`)],
      ...expected,
    ),
  );

const PROXY_MAC = "02:00:00:00:0a:01";
/** A machine that answers ARP for `address`, and routes it nowhere. */
const proxyFor = (address: string): Change =>
  script(
    "switch",
    `ip link add proxy address ${PROXY_MAC} up type veth peer proxyport; ip link set proxyport master br0 up
     ip link add void up type veth peer void1; ip link set void1 up; ip link set void arp off
     sysctl -qw net.ipv4.conf.proxy.forwarding=1 net.ipv4.conf.proxy.proxy_arp=1
     ip route add $NODE1 dev proxy; ip route add ${address} dev void`,
    "ip link del proxy; ip link del void",
  );
/** The proxy's answer has won the race. */
const learned = (address: string): Change =>
  script("node1", `ip neigh replace ${address} dev eth0 lladdr ${PROXY_MAC} nud reachable`, "ip neigh flush dev eth0");
const KNOWS_ROUTER = script("node1", "busybox ping -c1 -W1 $ROUTER");

const tunnelLimit = (rate: string): Change =>
  filter("switch", "forward", `iifname port1 meta l4proto udp limit rate over ${rate} packets drop`);

export const PARTIAL_ROWS: readonly Row[] = [
  using(
    LOOKUPS,
    row("a resolver loses queries", TO_SHOP, [LOSSY], "dns_loss on node1", /113\.53/, /only \d+ of \d+ queries/),
  ),
  row("healthy: a resolver limits bursts", TO_SHOP, [queries("limit rate over 20/second burst 20 packets")]),
  row("healthy: a name of the cluster beside a lossy resolver", TO_WEB, [LOSSY]),
  row("healthy: only the spare resolver loses queries", "app shop.example:80", [
    dnsmasq(`--host-record=shop.example,${OUTSIDE.server}`),
    app(`--network n_front --dns ${OUTSIDE.server} --dns ${OUTSIDE.resolver}`),
    LOSSY,
  ]),
  closing("a server of another protocol closes", "head -c8 >/dev/null", "not_http in srv", /no sign of HTTP/),
  closing(
    "an HTTP handler ends",
    "head -c3 | grep -q GET || echo HTTP/1.0 400 Bad",
    "connection_closed in srv",
    /^(?!.*no sign).*without an answer/,
  ),
  closing("a server closes all connections", "true", "connection_closed in srv", /^(?!.*no sign).*without an answer/),
  row(
    "proxy ARP for the gateway",
    TO_OUTSIDE,
    [proxyFor("$ROUTER"), learned("$ROUTER")],
    "proxy_arp on node1",
    /proxy ARP/,
    /0a:01/,
  ),
  row("healthy: proxy ARP that has lost the race", TO_OUTSIDE, [KNOWS_ROUTER, proxyFor("$ROUTER")]),
  row(
    "proxy ARP beside a silent server",
    `${CLIENT} ${SILENT}:80`,
    [KNOWS_ROUTER, proxyFor("$ROUTER")],
    "no cause at outside",
    /^(?!.*ARP)/,
  ),
  row(
    "a packet rate limit between nodes",
    TO_WEB,
    [tunnelLimit("100/second burst 50")],
    "loss_between_nodes between node1 and node2",
    /packets per second/,
    /node2/,
  ),
  row("healthy: a generous packet rate between nodes", TO_WEB, [tunnelLimit("5000/second burst 500")]),
  row("healthy: a server limits bursts of SYNs", TO_WEB, [
    filter("n_web.1", "input", "tcp flags syn limit rate over 50/second burst 30 packets drop"),
  ]),
];
