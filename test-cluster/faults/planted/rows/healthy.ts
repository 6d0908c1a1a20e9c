// Unusual set-ups that work, and must raise no alarm.
import {
  app,
  filter,
  injected,
  network,
  nodeResolver,
  qdisc,
  server,
  sysctl,
} from "#test-cluster/faults/planted/changes.ts";
import {
  DATAGRAM,
  IN_LAB,
  LAB_PAIR,
  LOCAL_PAIR,
  ONLY_IPV6,
  PUBLISHED,
  quick,
  type Row,
  row,
  SERVER,
  slowAnswer,
  socat,
  TO_POOL,
  TO_SHOP,
  TO_SRV,
  TO_WEB,
  using,
} from "#test-cluster/faults/planted/rows/row.ts";
import { OUTSIDE, SILENT } from "#test-cluster/faults/planted/site.ts";

export const HEALTHY_ROWS: readonly Row[] = [
  quick("across nodes", TO_POOL, []),
  quick("an outside name", TO_SHOP, []),
  quick("a published port", PUBLISHED, []),
  row("a published port from a node", "node1 node2:8080", []),
  using(DATAGRAM, row("UDP", `${TO_WEB}/udp`, [])),
  row("IPv6", "app srv:80", [ONLY_IPV6, ...LAB_PAIR]),
  row("a bridge", "app srv:80", [network("-d bridge"), ...LOCAL_PAIR]),
  row("macvlan", "app srv:80", [network("-d macvlan -o parent=eth0 --subnet 10.78.0.0/24"), ...LAB_PAIR]),
  row("the host's network", `app ${OUTSIDE.server}:80`, [app("--network host")]),
  quick("a server that ignores pings", TO_WEB, [sysctl(SERVER, "net.ipv4.icmp_echo_ignore_all", "1")]),
  row("a server that limits pings", TO_WEB, [
    filter(SERVER, "input", "icmp type echo-request limit rate over 2/second drop"),
  ]),
  row("a server that drops large pings", TO_WEB, [
    filter(SERVER, "input", "icmp type echo-request meta length > 200 drop"),
  ]),
  row("a switch that drops pings", TO_WEB, [filter("switch", "forward", "meta l4proto icmp drop")]),
  row("a strict firewall that admits the port", TO_WEB, [
    filter(SERVER, "input", "policy drop; ct state established accept; tcp dport 80 accept"),
  ]),
  row("a server with a short backlog", TO_SRV, [server(socat("TCP-LISTEN:80,backlog=1"))]),
  row("a server that defers accepting", TO_SRV, [server(socat("TCP-LISTEN:80,defer-accept=30"))]),
  row("a server for IPv4 on a network with both families", "app srv:80", [
    network("-d overlay --ipv6"),
    app(IN_LAB),
    server(socat("TCP4-LISTEN:80"), `--node node2 ${IN_LAB}`),
  ]),
  row("a dead proxy with an exception", "app n_web:80", [
    app(`--network n_front -e http_proxy=http://${SILENT}:3128 -e no_proxy=n_web`),
  ]),
  row("a dead resolver that is not needed", TO_WEB, [nodeResolver("node1", SILENT)]),
  slowAnswer("an idle timeout after a slow answer", 10),
  row("a generous shaper", TO_WEB, [qdisc("node1", "eth0", "tbf rate 1gbit burst 1mb latency 50ms")]),
  row("an injected fault on another path", TO_WEB, [injected("--from n_client --to n_pool --partition")]),
];
