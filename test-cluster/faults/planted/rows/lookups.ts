// Planted faults: lookups that fail for one detail of the query, of its sender or of the client's files.
import { chmodSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import {
  app,
  type Change,
  file,
  filter,
  network,
  nodeResolver,
  script,
  server,
  service,
  sysctl,
} from "#test-cluster/faults/planted/changes.ts";
import { CLIENT, type Row, row, socat, TO_SHOP, TO_WEB } from "#test-cluster/faults/planted/rows/row.ts";
import { containerOf, OUTSIDE, runIn, SILENT, TOOLS } from "#test-cluster/faults/planted/site.ts";
import { startInNode } from "#test-cluster/harness/namespaces/namespace-hosts.ts";

const FRONT = "--network n_front";
export const OTHER_DNS = `${FRONT} --dns ${OUTSIDE.server}`;
const SHOP = "app shop.example:80";

const resolver =
  (...command: string[]): Change =>
  async (site) => {
    const pid = startInNode(site.node("node3"), command, "resolver.log");
    await eventually(
      "the resolver listens",
      5_000,
      () => runIn(site, "router", `ss -Hlnu src ${OUTSIDE.server}`) !== "",
    );
    return () => process.kill(pid);
  };
/** A second DNS server, at the address of the outside server. */
export const dnsmasq = (...flags: string[]): Change =>
  resolver(..."dnsmasq -d --conf-file=/dev/null -R -h -z --local=/#/ -a".split(" "), OUTSIDE.server, ...flags);
const odd = (defect: string): Change =>
  resolver(
    process.execPath,
    fileURLToPath(import.meta.resolve("#test-cluster/faults/planted/odd-resolver.ts")),
    OUTSIDE.server,
    defect,
  );
const mode =
  (path: string, bits: number): Change =>
  (site) => {
    chmodSync(`/proc/${containerOf(site, "app").pid}/root${path}`, bits);
    return () => {};
  };
const resolvConf = (...lines: string[]): Change => file(CLIENT, "/etc/resolv.conf", lines.join("\n"));
const aliased = (alias: string): Change => server(undefined, `--node node2 ${FRONT} --network-alias ${alias}`);
const proxied = (variables: string): Change => app(`${FRONT} -e ${variables}`);
const NODE_HOSTS: Change = (site) => {
  const hosts = `${site.node("node1").dir}/hosts`;
  return script(
    "node1",
    `echo ${OUTSIDE.server} legacy | cat /etc/hosts - > ${hosts}; mount --bind ${hosts} /etc/hosts`,
    "umount /etc/hosts",
  )(site);
};
const OLD_RECORD = dnsmasq(`--host-record=shop.example,${SILENT}`);
const NAMESAKES = [
  network("-d overlay"),
  service(`--network name=lab,alias=web ${TOOLS} httpd -f -p 9000 -h /tmp`),
  app(`${FRONT} --network lab`),
];
const EDNS = app(`${OTHER_DNS} --dns-option edns0`);

export const LOOKUP_ROWS: readonly Row[] = [
  row(
    "lookup: an alias below localhost",
    `${CLIENT} api.localhost:80`,
    [aliased("api.localhost")],
    "localhost in n_client.1",
    /curl/,
    /loopback/,
  ),
  row(
    "lookup: only UDP is dropped",
    TO_SHOP,
    [filter("router", "input", "udp dport 53 drop")],
    "dns_unanswered on node1",
    /by TCP/,
    /UDP port 53/,
  ),
  row(
    "lookup: a node's loopback is no container",
    "node1 127.0.0.1:8092",
    [app("-p 8092:80")],
    "not_listening in app",
    /^no program in app/,
  ),
  row("lookup: EDNS is dropped", SHOP, [odd("drops-edns"), EDNS], "dns_unanswered in app", /without EDNS/, /edns0/),
  row("lookup: EDNS is rejected", SHOP, [odd("rejects-edns"), EDNS], "dns_error in app", /without EDNS/),
  row("lookup: healthy without EDNS", SHOP, [odd("drops-edns"), app(OTHER_DNS)]),
  row("lookup: healthy with EDNS", SHOP, [app(`${FRONT} --dns-option edns0`)]),
  row("lookup: DNSSEC fails", SHOP, [odd("dnssec"), app(OTHER_DNS)], "dns_error in app", /DNSSEC/),
  row("lookup: no recursion", SHOP, [odd("referral"), app(OTHER_DNS)], "name_unknown in app", /recursion/),
  row("lookup: a dangling CNAME", SHOP, [odd("cname"), app(OTHER_DNS)], "name_unknown in app", /CNAME/),
  row(
    "lookup: --dns hides the node's server",
    SHOP,
    [dnsmasq(), app(OTHER_DNS)],
    "name_differs_from_node in app",
    /node1 itself/,
    /113\.53/,
  ),
  row(
    "lookup: --dns has an old address",
    SHOP,
    [OLD_RECORD, app(OTHER_DNS)],
    "name_differs_from_node in app",
    /--dns/,
    /113\.10/,
    /113\.99/,
  ),
  row(
    "lookup: split DNS",
    SHOP,
    [OLD_RECORD, app(`${OTHER_DNS} --dns ${OUTSIDE.resolver}`)],
    "name_differs_from_node in app",
    /113\.99/,
    /Put 203\.0\.113\.53 first/,
  ),
  row("lookup: healthy with split DNS", SHOP, [
    OLD_RECORD,
    app(`${FRONT} --dns ${OUTSIDE.resolver} --dns ${OUTSIDE.server}`),
  ]),
  row(
    "lookup: split between hosts and DNS",
    SHOP,
    [app(`${FRONT} --add-host shop.example:${SILENT}`)],
    "hosts_entry in app",
    /113\.10/,
    /--add-host/,
  ),
  row(
    "lookup: a namesake listens",
    "app web:9000",
    NAMESAKES,
    "name_shared in n_web.1",
    /leads to n_web, because names precede aliases/,
    /svc:9000/,
  ),
  row(
    "lookup: a namesake refuses too",
    "app web:9001",
    NAMESAKES,
    "not_listening in n_web.1",
    /^no program in n_web/,
    /svc on lab.*refuses/,
  ),
  row("lookup: healthy with a namesake", "app web:80", NAMESAKES),
  row("lookup: healthy with another address than the node's", SHOP, [
    dnsmasq(`--host-record=shop.example,${OUTSIDE.resolver}`),
    app(OTHER_DNS),
  ]),
  row(
    "lookup: a search domain of the node",
    "app shop:80",
    [app(), nodeResolver("node1", `${OUTSIDE.resolver}\nsearch example`)],
    "name_differs_from_node in app",
    /shop\.example/,
    /--dns-search/,
  ),
  row(
    "lookup: a name in the node's hosts file",
    `${CLIENT} legacy:80`,
    [NODE_HOSTS],
    "name_differs_from_node in n_client.1",
    /node1 itself.*\/etc\/hosts/,
  ),
  row(
    "lookup: a short name at a dead server",
    "app shop:80",
    [app(`${FRONT} --dns ${SILENT} --dns-search example`)],
    "dns_unanswered in app",
    /113\.99/,
  ),
  row(
    "lookup: a fourth nameserver",
    TO_SHOP,
    [resolvConf(...[1, 2, 3].map((n) => `nameserver 127.0.0.${n}`), "nameserver 127.0.0.11")],
    "resolver_file in n_client.1",
    /first three/,
  ),
  row(
    "lookup: two search lines",
    `${CLIENT} shop:80`,
    [resolvConf("nameserver 127.0.0.11", "search example", "search corp")],
    "resolver_file in n_client.1",
    /last/,
    /line 2/,
  ),
  row(
    "lookup: no attempts",
    TO_WEB,
    [resolvConf("nameserver 127.0.0.11", "options attempts:0")],
    "resolver_file in n_client.1",
    /attempts:0/,
  ),
  row(
    "lookup: a closed /etc",
    "app n_web:80",
    [app(`${FRONT} -u 1000`), mode("/etc", 0o700)],
    "resolver_file in app",
    /\/etc in app/,
    /755/,
  ),
  row(
    "lookup: an unreadable hosts file",
    "app legacy:80",
    [app(`${FRONT} -u 1000`), file("app", "/etc/hosts", `${OUTSIDE.server} legacy`), mode("/etc/hosts", 0o600)],
    "resolver_file in app",
    /hosts in app is not readable/,
  ),
  row(
    "lookup: a reversed line of hosts",
    `${CLIENT} legacy:80`,
    [file(CLIENT, "/etc/hosts", `legacy ${OUTSIDE.server}`)],
    "resolver_file in n_client.1",
    /line 1 of \/etc\/hosts/,
  ),
  row(
    "lookup: host.docker.internal",
    `${CLIENT} host.docker.internal:8080`,
    [],
    "name_unknown in n_client.1",
    /host-gateway/,
  ),
  row(
    "lookup: the node's stub resolver",
    TO_SHOP,
    [resolvConf("nameserver 127.0.0.53")],
    "dns_unanswered in n_client.1",
    /loopback/,
  ),
  row(
    "lookup: the embedded resolver on the network host",
    SHOP,
    [app("--network host --dns 127.0.0.11")],
    "dns_unanswered in app",
    /network host/,
  ),
  row(
    "lookup: nsswitch.conf stops early",
    TO_WEB,
    [file(CLIENT, "/etc/nsswitch.conf", "hosts: files [!UNAVAIL=return] dns")],
    "nsswitch in n_client.1",
    /nsswitch/,
  ),
  row("lookup: healthy with a missing module", TO_WEB, [
    file(CLIENT, "/etc/nsswitch.conf", "hosts: files resolve [!UNAVAIL=return] dns"),
  ]),
  row(
    "lookup: a subnet hides the resolver",
    SHOP,
    [network("-d overlay --subnet 203.0.113.48/28"), app(`--network lab --dns ${OUTSIDE.resolver}`)],
    "hidden_by_subnet",
    /subnet/,
  ),
  // Linux sends a host only six ICMP errors at once, and the lookups of this row and earlier ones would leave none for the trace.
  row(
    "lookup: no DNS server at the address",
    SHOP,
    [sysctl("router", "net.ipv4.icmp_ratemask", "0"), app(OTHER_DNS)],
    "refused_outside",
    /port unreachable/,
  ),
  row(
    "lookup: no port for the query",
    TO_WEB,
    [sysctl(CLIENT, "net.ipv4.ip_local_reserved_ports", "1024-65535")],
    "dns_unanswered in n_client.1",
    /ip_local/,
  ),
  row(
    "lookup: shadowed by an own alias",
    SHOP,
    [app(`${FRONT} --network-alias shop.example`)],
    "name_misleads in app",
    /alias of app/,
  ),
  row(
    "lookup: shadowed by the hostname",
    SHOP,
    [app(`${FRONT} --hostname shop --domainname example`)],
    "hosts_entry in app",
    /--hostname/,
  ),
  row(
    "lookup: a container's alias elsewhere",
    "app api:80",
    [aliased("api"), app("--network n_back")],
    "alias_elsewhere in app",
    /alias of srv on n_front/,
  ),
  row(
    "lookup: the server behind a container's alias",
    `${CLIENT} api:80`,
    [server(socat("TCP-LISTEN:80,bind=127.0.0.1"), `${FRONT} --network-alias api`)],
    "wrong_address in srv",
    /only at 127\.0\.0\.1/,
  ),
  row("lookup: healthy with a container's alias", `${CLIENT} api:80`, [aliased("api")]),
  row(
    "lookup: a proxy elsewhere",
    SHOP,
    [proxied("http_proxy=http://n_db:80")],
    "proxy_fails in app",
    /share no network/,
  ),
  row(
    "lookup: a proxy for localhost",
    "srv localhost:80",
    [server(socat("TCP-LISTEN:80"), `${FRONT} -e http_proxy=http://${OUTSIDE.server}:3128`)],
    "proxy_fails in srv",
    /Add localhost to no_proxy/,
  ),
  row(
    "lookup: a proxy on loopback",
    SHOP,
    [proxied("http_proxy=http://127.0.0.1:3128")],
    "proxy_fails in app",
    /app itself/,
  ),
  row(
    "lookup: a plain proxy as https",
    SHOP,
    [proxied("http_proxy=https://n_web:80")],
    "proxy_fails in app",
    /not speak TLS/,
  ),
  row(
    "lookup: a proxy in quotes",
    SHOP,
    [proxied(`http_proxy="http://${OUTSIDE.server}:3128"`)],
    "proxy_fails in app",
    /not the URL/,
  ),
];
