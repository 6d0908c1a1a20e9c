// Planted faults: names and proxies.

import { app, type Change, file, filter, nodeResolver, server } from "#test-cluster/faults/planted/changes.ts";
import { dnsmasq, LOOKUP_ROWS, OTHER_DNS } from "#test-cluster/faults/planted/rows/lookups.ts";
import {
  CLIENT,
  type Expected,
  FIXED,
  IN_CLIENT,
  quick,
  type Row,
  row,
  socat,
  TO_SHOP,
  TO_WEB,
} from "#test-cluster/faults/planted/rows/row.ts";
import { OUTSIDE, SILENT } from "#test-cluster/faults/planted/site.ts";

const answering = (address: string): Change => dnsmasq(`--address=/dev.example/${address}`);

const exempting = (value: string, ...expected: Expected): Row =>
  row(
    `no_proxy=${value}`,
    "app shop.example:80",
    [app(`--network n_front -e http_proxy=http://${OUTSIDE.server}:3128 -e no_proxy=${value}`)],
    ...expected,
  );

export const NAME_ROWS: readonly Row[] = [
  quick(
    "another server in resolv.conf",
    TO_WEB,
    [file(CLIENT, "/etc/resolv.conf", `nameserver ${OUTSIDE.resolver}`)],
    "foreign_resolver in n_client.1",
    /resolv\.conf/,
    /203\.0\.113\.53/,
  ),
  row(
    "an empty resolv.conf",
    TO_WEB,
    [file(CLIENT, "/etc/resolv.conf", "")],
    "resolver_file in n_client.1",
    /resolv\.conf/,
  ),
  row(
    "a dead first server in resolv.conf",
    TO_WEB,
    [file(CLIENT, "/etc/resolv.conf", `nameserver ${SILENT}\nnameserver 127.0.0.11`)],
    "dns_slow in n_client.1",
    /203\.0\.113\.99/,
  ),
  row(
    "nsswitch.conf without DNS",
    TO_WEB,
    [file(CLIENT, "/etc/nsswitch.conf", "hosts: files")],
    "nsswitch in n_client.1",
    /nsswitch\.conf/,
  ),
  row(
    "a stale entry in the hosts file",
    "app n_web:80",
    [app(`--network n_front --add-host n_web:${SILENT}`)],
    "hosts_entry in app",
    /\/etc\/hosts/,
    /--add-host/,
  ),
  row(
    "a search domain with a wildcard",
    "app shop.example:80",
    [app("--network n_front --dns-search wild.example --dns-option ndots:5")],
    "search_domain in app",
    /wild\.example/,
  ),
  row(
    "a dead resolver of the node",
    TO_SHOP,
    [nodeResolver("node1", SILENT)],
    "dns_unanswered on node1",
    /203\.0\.113\.99/,
    /node1/,
  ),
  row(
    "a dead resolver in --dns",
    "app shop.example:80",
    [app(`--network n_front --dns ${SILENT}`)],
    "dns_unanswered in app",
    /203\.0\.113\.99/,
  ),
  row(
    "a client that drops its queries",
    TO_WEB,
    [filter(CLIENT, "output", "udp dport 53 drop")],
    "firewall_rule in n_client.1",
    IN_CLIENT,
    /udp dport 53/,
  ),
  row(
    "a node that drops its queries",
    TO_SHOP,
    [filter("node1", "output", "udp dport 53 drop")],
    "firewall_rule on node1",
    /node1/,
    /udp dport 53/,
  ),
  row(
    "a name that does not exist outside",
    `${CLIENT} gone.example:80`,
    [],
    "name_unknown in n_client.1",
    /gone\.example/,
  ),
  row(
    "a dead proxy",
    "app n_web:80",
    [app(`--network n_front -e http_proxy=http://${OUTSIDE.server}:3128`)],
    "proxy_fails in app",
    /http_proxy/,
  ),
  row(
    "back to the client: loopback",
    "app dev.example:80",
    [answering("127.0.0.1"), app(OTHER_DNS)],
    "name_misleads in app",
    /app itself/,
    /DNS record/,
  ),
  row(
    "back to the client: a blocked name",
    "app dev.example:80",
    [answering("0.0.0.0"), app(OTHER_DNS)],
    "name_misleads in app",
    /DNS filters/,
  ),
  row(
    "back to the client: its address",
    "app dev.example:80",
    [app(`--network n_front --ip ${FIXED} --add-host dev.example:${FIXED}`)],
    "hosts_entry in app",
    /app itself/,
    /--add-host/,
  ),
  row(
    "back to the client: a literal address",
    `${CLIENT} 127.0.0.1:80`,
    [],
    "localhost in n_client.1",
    /container itself/,
  ),
  row("back to the client: on purpose", "srv dev.example:80", [
    answering("127.0.0.1"),
    server(socat("TCP-LISTEN:80"), OTHER_DNS),
  ]),
  exempting("*.example", "proxy_fails in app", /wildcards/, /Add shop\.example to no_proxy/),
  exempting("db,*", "proxy_fails in app", /wildcards/),
  exempting("shop.example:80", "proxy_fails in app", /no ports/),
  exempting("203.0.113.0/24", "proxy_fails in app", /not its address/),
  exempting("db;shop.example", "proxy_fails in app", /only commas/),
  exempting("db -e NO_PROXY=shop.example", "proxy_fails in app", /NO_PROXY has/),
  exempting("*.example,SHOP.example"),
  ...LOOKUP_ROWS,
];
