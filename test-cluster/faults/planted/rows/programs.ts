// Real clients and servers that are broken, or only unusual. `tsctl net why` must tell them apart.
import { chmodSync } from "node:fs";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import {
  app,
  type Change,
  command,
  file,
  filter,
  hungAgent,
  ip,
  network,
  nodeResolver,
  server,
} from "#test-cluster/faults/planted/changes.ts";
import { CLIENT, type Row, row, TO_SHOP, TO_SRV, TO_WEB, using } from "#test-cluster/faults/planted/rows/row.ts";
import { containerOf, OUTSIDE, runIn, SILENT } from "#test-cluster/faults/planted/site.ts";
import { startInNode } from "#test-cluster/harness/namespaces/namespace-hosts.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

const FRONT = "--network n_front";
const BESIDE = `--node node2 ${FRONT}`;
const TO_OTHER = `${CLIENT} srv:7000`;
const APP_TO_SHOP = "app shop.example:80";
const ECHO = "echo hi | timeout 2 socat -t 1 - TCP:srv:7000 | grep -q .";

const http = (status: number, before = "true"): string =>
  `exec socat -t 5 TCP-LISTEN:80,fork SYSTEM:'read line; ${before}; echo HTTP/1.0 ${status} X; echo'`;
const resolvConf = (...lines: string[]): Change => file(CLIENT, "/etc/resolv.conf", lines.join("\n"));
const withProcess =
  (name: string, change: (pid: number) => unknown): Change =>
  (site) => {
    change(containerOf(site, name).pid);
    return () => {};
  };
const UNREADABLE = withProcess("app", (pid) => chmodSync(`/proc/${pid}/root/etc/resolv.conf`, 0o600));
const HTTPD = "echo hi > /tmp/index.html; exec busybox httpd -f -h /tmp";
const CERTIFICATE = withProcess("srv", (pid) => {
  const pem = `/proc/${pid}/root/tmp/pem`;
  run("openssl", `req -x509 -newkey ed25519 -nodes -subj /CN=srv -keyout ${pem} -out ${pem}`.split(" "));
});
const TLS =
  "socat TCP-LISTEN:81 PIPE & until grep -qs 'END CERT' /tmp/pem; do sleep 0.05; done; exec socat OPENSSL-LISTEN:80,fork,cert=/tmp/pem,verify=0 PIPE";
/** The type of a query for shop.example follows the headers of UDP and DNS, and the name. */
const AAAA = `udp dport 53 @th,${(8 + 12 + 14) * 8},16 28`;
/** A second DNS server, which knows only one name. */
const LONG_ANSWERS: Change = async (site) => {
  const records = Array.from({ length: 40 }, (_, i) => `--host-record=shop.example,203.0.113.${100 + i}`);
  const alone = ["--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--bind-interfaces"];
  const pid = startInNode(
    site.node("node3"),
    ["dnsmasq", "-d", ...alone, "-a", OUTSIDE.server, ...records],
    "long.log",
  );
  await eventually("dnsmasq listens", 5_000, () => runIn(site, "router", `ss -Hlnu src ${OUTSIDE.server}`) !== "");
  return () => process.kill(pid);
};
const TWIN = command(`run -d --name twin ${FRONT} --network-alias api localhost/tools:1`, "rm -f twin");

export const PROGRAM_ROWS: readonly Row[] = [
  row(
    "an unreadable resolv.conf",
    "app n_web:80",
    [app(`${FRONT} -u 1000`), UNREADABLE],
    "resolver_file in app",
    /not readable.*1000/,
  ),
  row(
    "line ends of Windows",
    TO_WEB,
    [resolvConf("nameserver 127.0.0.11\r")],
    "resolver_file in n_client.1",
    /no valid nameserver/,
  ),
  using(
    "(for i in $(seq 20); do curl -fs web || exit 1; done)",
    row(
      "rotation to a foreign server",
      TO_WEB,
      [resolvConf("nameserver 127.0.0.11", `nameserver ${OUTSIDE.resolver}`, "options rotate")],
      "dns_order in n_client.1",
      /rotate/,
    ),
  ),
  row(
    "use-vc without TCP",
    TO_WEB,
    [resolvConf("nameserver 127.0.0.11", "options use-vc"), filter(CLIENT, "output", "tcp dport 53 drop")],
    "firewall_rule in n_client.1",
    /use-vc/,
  ),
  row(
    "a wildcard in LOCALDOMAIN",
    "app n_web:80",
    [app(`${FRONT} -e LOCALDOMAIN=wild.example -e RES_OPTIONS=ndots:2`)],
    "search_domain in app",
    /LOCALDOMAIN/,
  ),
  using(
    // A probe that joins the resolver's wait for this request would get an early SERVFAIL, and find the name.
    "(curl -fs -m 0.9 http://n_web/ || { sleep 4; false; })",
    row(
      "a search domain at a dead server",
      "app n_web:80",
      [app(`${FRONT} --dns ${SILENT} --dns-search a.example --dns-option ndots:2`)],
      "dns_unanswered in app",
      /search domain/,
      /113\.99/,
    ),
  ),
  row(
    "lost AAAA queries",
    APP_TO_SHOP,
    [app(`${FRONT} --dns ${OUTSIDE.resolver}`), filter("router", "input", `${AAAA} drop`)],
    "dns_slow in app",
    /AAAA/,
    /113\.53/,
  ),
  row(
    "the node's loopback resolver in --dns",
    APP_TO_SHOP,
    [app(`${FRONT} --dns 127.0.0.53`)],
    "dns_unanswered in app",
    /loopback/,
  ),
  row(
    "a node without resolvers",
    TO_SHOP,
    [nodeResolver("node1", "")],
    "dns_no_server on node1",
    /resolv\.conf of node1 has no nameserver/,
  ),
  row(
    "a stale outside address",
    APP_TO_SHOP,
    [app(`${FRONT} --add-host shop.example:${SILENT}`)],
    "hosts_entry in app",
    /\/etc\/hosts/,
    /--add-host/,
  ),
  row(
    "the server's name as hostname",
    "app n_web:80",
    [app(`${FRONT} --hostname n_web`)],
    "hosts_entry in app",
    /--hostname/,
  ),
  using(
    "for i in 1 2 3 4 5 6 7 8 9 10 11 12; do busybox wget -qO- api; done 2>&1 | (! grep -q refused)",
    row(
      "a shared alias",
      `${CLIENT} api:80`,
      [server(undefined, `${BESIDE} --network-alias api`), TWIN],
      "name_shared",
      /share/,
      /twin/,
    ),
  ),
  row("localhost", `${CLIENT} localhost:80`, [], "localhost in n_client.1", /container itself/),
  row(
    "a route for the user",
    "app n_web:80",
    [app(`${FRONT} -u 1000`), ip("app", "rule", "pref 7 uidrange 1000-1000 prohibit")],
    "discarding_route in app",
    /prohibit/,
  ),
  row(
    "a proxy that fails",
    "app n_web:80",
    [server(http(503)), app(`${FRONT} -e http_proxy=http://ann:secret@srv:80`)],
    "proxy_fails in app",
    /proxy srv:80.*503/,
  ),
  using(
    "curl -6 -fs -m 1 srv",
    row(
      "IPv6 that hangs",
      "app srv:80",
      [
        network("-d overlay --ipv6"),
        app("--network lab"),
        server(HTTPD, "--node node2 --network lab"),
        filter("srv", "input", "meta nfproto ipv6 tcp dport 80 drop"),
      ],
      "firewall_rule in srv",
      /IPv6/,
    ),
  ),
  row(
    "no descriptors",
    TO_SRV,
    [server(HTTPD), withProcess("srv", (pid) => run("prlimit", [`--pid=${pid}`, "--nofile=4"]))],
    "no_descriptors in srv",
    /4 open files/,
  ),
  row(
    "no processes",
    TO_SRV,
    [server(HTTPD), command("update --pids-limit 1 srv", "ps")],
    "no_pids in srv",
    /--pids-limit/,
  ),
  row(
    "a request that is not read",
    TO_SRV,
    [server("exec socat -U TCP-LISTEN:80,fork 'EXEC:sleep 60'")],
    "not_reading in srv",
    /does not read/,
  ),
  row(
    "a request that is not answered",
    TO_SRV,
    [server(http(200, "sleep 60"))],
    "no_http_answer in srv",
    /does not answer GET/,
  ),
  row(
    "a handler that hangs behind a working parser",
    TO_SRV,
    [
      server(
        "exec socat -t 0 TCP-LISTEN:80,fork SYSTEM:'head -c 3 | grep -q GET || echo HTTP/1.0 400 X; cat >/dev/null'",
      ),
    ],
    "no_http_answer in srv",
    /does not answer GET/,
  ),
  row(
    "a service's name on the network host",
    "app n_web:80",
    [app("--network host")],
    "client_on_host_network in app",
    /network host/,
    /\d:8080/,
  ),
  row(
    "a container's name on the network host",
    "app srv:80",
    [server(), app("--network host")],
    "client_on_host_network in app",
    /network host/,
    /--publish 80:80/,
  ),
  row(
    "witnesses of a server's node without its agent",
    TO_WEB,
    [filter("node2", "input", "udp dport 4789 drop"), hungAgent("node2")],
    "no cause at connection",
    /leaves node1/,
    /node2 answers a ping from node1/,
  ),
  row("a bad gateway", TO_SRV, [server(http(502))], "http_error in srv", /status 502/),
  row("TLS", TO_SRV, [server(TLS), CERTIFICATE], "tls_expected in srv", /expects TLS/),
  using(
    ECHO,
    row(
      "another protocol that is not read",
      TO_OTHER,
      [server("exec socat -U TCP-LISTEN:7000,fork 'EXEC:sleep 60'")],
      "not_reading in srv",
      /does not read/,
    ),
  ),
  using(
    ECHO,
    row(
      "another protocol that is closed",
      TO_OTHER,
      [server("exec busybox nc -ll -p 7000 -e true")],
      "connection_closed in srv",
      /closes it at once/,
    ),
  ),
  using(
    "echo hi | socat -t 0.5 - UDP:srv:7000 | grep -q .",
    row(
      "datagrams that are not read",
      `${TO_OTHER}/udp`,
      [server("mkfifo /tmp/f; exec socat -u UDP-RECV:7000 OPEN:/tmp/f")],
      "not_reading in srv",
      /does not read datagrams/,
    ),
  ),
  row(
    "a stopped member of a group of sockets",
    TO_SRV,
    [
      server(`(${http(200)}) & ${http(200)}`.replaceAll("fork", "fork,reuseport")),
      withProcess("srv", (pid) => process.kill(pid, "SIGSTOP")),
    ],
    "process_stopped in srv",
    /stopped/,
  ),
  using(
    ECHO,
    row(
      "a reset",
      TO_OTHER,
      [server("exec socat -t 0 TCP-LISTEN:7000,fork,linger=0,shut-close /dev/null")],
      "connection_reset in srv",
      /srv/,
      /reset/,
    ),
  ),
  using(
    ECHO,
    row(
      "another protocol without an answer",
      TO_OTHER,
      [server("exec busybox nc -ll -p 7000 -e sh -c 'read x; sleep 60'")],
      "no_answer in srv",
      /gave up/,
    ),
  ),
  row(
    "a long answer without TCP",
    TO_SHOP,
    [LONG_ANSWERS, resolvConf(`nameserver ${OUTSIDE.server}`), filter("router", "input", "tcp dport 53 drop")],
    "dns_unanswered in n_client.1",
    /truncates/,
  ),
  row(
    "an upstream server that refuses",
    `${CLIENT} other.example:80`,
    [LONG_ANSWERS, nodeResolver("node1", OUTSIDE.server)],
    "dns_error on node1",
    /113\.10.*REFUSED/,
  ),

  using(
    ECHO,
    row("healthy: one connection at a time", TO_OTHER, [
      server("while true; do echo hi | busybox nc -l -p 7000; done"),
    ]),
  ),
  row("healthy: a slow page", TO_SRV, [server(http(200, "sleep 1.5"))]),
  row("healthy: a dead second server", TO_WEB, [resolvConf("nameserver 127.0.0.11", `nameserver ${SILENT}`)]),
  row("healthy: a dead first upstream", APP_TO_SHOP, [app(`${FRONT} --dns ${SILENT} --dns ${OUTSIDE.resolver}`)]),
  row("healthy: a name of the hosts file", "app legacy:80", [app(`${FRONT} --add-host legacy:${OUTSIDE.server}`)]),
  row("healthy: a search domain", "app shop:80", [app(`${FRONT} --dns-search example`)]),
  row("healthy: a name that only the proxy knows", "app far.example:80", [
    app(`${FRONT} -e http_proxy=http://n_web:80`),
  ]),
  row("healthy: an added name on the network host", "app n_web:8080", [
    app("--network host --add-host n_web:127.0.0.1"),
  ]),
  using(
    "echo hi | socat -u - TCP:srv:80",
    row(
      "healthy: a sink on the port of HTTP",
      TO_SRV,
      [server("exec socat -u TCP-LISTEN:80,fork /dev/null")],
      "warning at serving",
    ),
  ),
  row("healthy: localhost", "srv localhost:80", [server(HTTPD)]),
  using(ECHO, row("healthy: a silent server", TO_OTHER, [server("exec socat TCP-LISTEN:7000,fork PIPE")])),
  using(
    ECHO,
    row("healthy: a greeting", TO_OTHER, [server("exec socat TCP-LISTEN:7000,fork 'SYSTEM:echo hi; read x'")]),
  ),
  using(
    "echo hi | socat -u - TCP:srv:7000",
    row("healthy: a sink", TO_OTHER, [server("exec socat -t 60 TCP-LISTEN:7000,fork /dev/null")]),
  ),
];
