// Planted faults: published ports.
import { chain, filter, ip, server, service, stopped, sysctl } from "#test-cluster/faults/planted/changes.ts";
import { NODE_PORT_ROWS } from "#test-cluster/faults/planted/rows/node-ports.ts";
import {
  DEAD_LINK,
  IN_SERVER,
  PUBLISHED,
  quick,
  type Row,
  row,
  SERVER,
} from "#test-cluster/faults/planted/rows/row.ts";
import { OUTSIDE, SILENT, WEB } from "#test-cluster/faults/planted/site.ts";

const ALL_INTO_VPN = [
  ip("node1", "route", "default dev vpn0 table 52"),
  ip("node1", "rule", "pref 5260 lookup main suppress_prefixlength 0"),
  ip("node1", "rule", "pref 5270 lookup 52"),
];

export const PUBLISHED_ROWS: readonly Row[] = [
  row(
    "a firewall in front of the node",
    PUBLISHED,
    [filter("switch", "forward", "tcp dport 8080 drop")],
    "no cause at connection",
    /node1/,
    /in front/,
  ),
  quick(
    "a firewall against one client",
    PUBLISHED,
    [filter("node1", "forward", `ip saddr ${OUTSIDE.client} drop`)],
    "firewall_rule on node1",
    /node1/,
    /ip saddr 198\.51\.100\.7/,
  ),
  row(
    "an earlier translation",
    PUBLISHED,
    [chain("node1", "ip", "nat hook prerouting priority -150", `tcp dport 8080 dnat to ${SILENT}`)],
    "foreign_translation on node1",
    /node1/,
    /dnat/,
    /away from the published port/,
  ),
  row(
    "answers that a VPN takes",
    PUBLISHED,
    [DEAD_LINK("node1"), ...ALL_INTO_VPN],
    "way_back on node1",
    /node1/,
    /vpn0/,
    /lookup 52/,
  ),
  row("a VPN from which the client is exempt", PUBLISHED, [
    DEAD_LINK("node1"),
    ...ALL_INTO_VPN,
    ip("node1", "route", `${OUTSIDE.client} via $ROUTER dev eth0 table 52`),
  ]),
  row(
    "no route to the client",
    PUBLISHED,
    [ip("node1", "route", `blackhole ${OUTSIDE.client}`)],
    "discarding_route on node1",
    /node1/,
    /blackhole/,
  ),
  row(
    "a strict check of the reverse path",
    PUBLISHED,
    [
      DEAD_LINK("node1"),
      ip("node1", "route", `${OUTSIDE.client} dev vpn0`),
      sysctl("node1", "net.ipv4.conf.eth0.rp_filter", "1"),
    ],
    "reverse_path on node1",
    /node1/,
    /rp_filter/,
  ),
  row(
    "a blocked routing mesh",
    PUBLISHED,
    [filter("node2", "input", "udp dport 4789 drop")],
    "firewall_rule on node2",
    /node2/,
    /udp dport 4789/,
  ),
  row("a stopped backend", PUBLISHED, [stopped(SERVER)], "process_stopped in n_web.1", IN_SERVER, /stopped/),
  row(
    "a wrong target port",
    "outside node1:8090",
    [service(`-p 8090:81 ${WEB}`)],
    "not_listening in svc.1",
    /svc\.1/,
    /81/,
  ),
  row(
    "host mode on another node",
    "outside node1:8090",
    [service(`-p mode=host,published=8090,target=80 --constraint node.hostname==node2 ${WEB}`)],
    "port_on_other_node",
    /host/,
    /node2/,
  ),
  row(
    "a port on the loopback address",
    "outside node1:8090",
    [server(undefined, "--node node1 -p 127.0.0.1:8090:80")],
    "port_not_published on node1",
    /127\.0\.0\.1/,
  ),
  ...NODE_PORT_ROWS,
];
