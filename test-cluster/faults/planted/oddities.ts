// Unusual settings that break nothing. `net why` must not blame them for the faults beside them.
import { type Change, ip, iptables, qdisc, script, sysctl } from "#test-cluster/faults/planted/changes.ts";
import { CLIENT, SERVER } from "#test-cluster/faults/planted/rows/row.ts";
import { runIn } from "#test-cluster/faults/planted/site.ts";

/** A chain in the table `odd`, which has no fault. `head` follows the word `type`. */
export const oddChain = (place: string, head: string, rules: string): Change => {
  const name = head.replaceAll(" ", "_");
  return script(
    place,
    `nft "table ip odd { chain ${name} { type ${head}; ${rules}; }; }"`,
    `nft "table ip odd; delete table ip odd"`,
  );
};

/** Each link that the shell's words `links` name gets the filters. */
export const tc = (place: string, links: string, ...filters: string[]): Change =>
  script(
    place,
    `for l in ${links}; do tc qdisc add dev $l clsact; ${filters.map((each) => `tc filter add dev $l ${each};`).join(" ")} done`,
    `for l in ${links}; do tc qdisc del dev $l clsact; done`,
  );
export const PASS = "bpf da bytecode '1,6 0 0 0'";
export const PORTS = "$(bridge link | grep -oE '^[0-9]+: [^:@]+' | cut -d' ' -f2)";

export const passingFilters = (place: string, links = "eth0"): Change =>
  tc(place, links, `ingress ${PASS}`, `egress ${PASS}`);

/** A fast shaper that has once dropped a large broadcast. */
export const oldDrops = (place: string): Change[] => [
  qdisc(place, "eth0", "tbf rate 1gbit burst 1000 latency 50ms"),
  script(
    place,
    "printf %1300s x | socat -u - UDP-DATAGRAM:255.255.255.255:9,broadcast,so-bindtodevice=eth0; " +
      "tc qdisc change dev eth0 root tbf rate 1gbit burst 1mb latency 50ms",
  ),
];

/** A permanent entry for `address` with the MAC of `holder`. */
export const pinned =
  (place: string, address: string, holder: string): Change =>
  (site) => {
    const mac = runIn(site, holder, "ip -br link show eth0").split(/\s+/)[2];
    const entry = `${address} dev eth0`;
    return script(place, `ip neigh replace ${entry} lladdr ${mac}`, `ip neigh del ${entry}`)(site);
  };

/** The same statement for HTTP in both directions, before conntrack. */
export const beforeConntrack = (place: string, statement: string): Change[] =>
  ["prerouting", "output"].map((hook) =>
    oddChain(
      place,
      `filter hook ${hook} priority -310`,
      `th dport { 80, 8080 } ${statement}; th sport { 80, 8080 } ${statement}`,
    ),
  );

/** The agent does not list the rules of a chain with such a name. */
export const unlistedClamp = (place: string, hook: string): Change =>
  script(
    place,
    `m="iptables-nft -t mangle"; $m -N 0odd; $m -A 0odd -p tcp --tcp-flags SYN SYN -j TCPMSS --set-mss 1400; $m -A ${hook} -j 0odd`,
    `m="iptables-nft -t mangle"; $m -D ${hook} -j 0odd; $m -F 0odd; $m -X 0odd`,
  );

const everywhere = (place: string, i: number): Change[] => [
  passingFilters(place),
  ...oldDrops(place),
  unlistedClamp(place, "POSTROUTING"),
  oddChain(
    place,
    "filter hook prerouting priority -160",
    "meta mark set meta mark or 0x40; ct mark set ct mark or 0x40",
  ),
  oddChain(place, "filter hook postrouting priority 0", "ip dscp set cs1; ip ttl 64 ip ttl set 63"),
  iptables(place, "INPUT -s 10.98.0.0/16 -j DROP", "iptables-legacy"),
  sysctl(place, "net.ipv4.conf.eth0.rp_filter", "1"),
  sysctl(place, "net.ipv4.conf.eth0.arp_ignore", "1"),
  ip(place, "addr", `10.98.${i}.1/24 dev eth0`),
  ip(place, "route", "blackhole 10.98.128.0/17"),
  ip(place, "rule", "pref 98 lookup 98"),
  ip(place, "xfrm policy", "dst 10.98.0.0/16 dir out"),
];

export const ALL_ODDITIES: readonly Change[] = [
  ...[CLIENT, SERVER, "node1", "node2"].flatMap(everywhere),
  ...beforeConntrack(SERVER, "notrack"),
  ...beforeConntrack("node1", "ct zone set 98"),
  pinned("node1", "$ROUTER", "router"),
  pinned("node1", "$NODE2", "node2"),
  pinned("node2", "$NODE1", "node1"),
  oddChain("router", "filter hook input priority 0", "ip daddr $ROUTER drop"),
];

/** Matches an answer that names one of ALL_ODDITIES. */
export const ODD = /odd\b|tc filter|tbf|permanent|10\.98\.|lookup 98|rp_filter|arp_ignore/;
