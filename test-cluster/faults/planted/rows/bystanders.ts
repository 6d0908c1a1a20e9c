// Planted faults beside a harmless rule, filter or qdisc that the packet also passes, and that must not get the blame.

import {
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
import { PASS, PORTS, tc } from "#test-cluster/faults/planted/oddities.ts";
import { LOOKALIKE_ROWS } from "#test-cluster/faults/planted/rows/lookalikes.ts";
import {
  CLIENT,
  DEAD_LINK,
  LOCAL_PAIR,
  type Row,
  row,
  SERVER,
  TO_OUTSIDE,
  TO_WEB,
} from "#test-cluster/faults/planted/rows/row.ts";
import { OUTSIDE, runIn } from "#test-cluster/faults/planted/site.ts";

const clamp = (place: string, hook: string): Change =>
  iptables(place, `${hook} -t mangle -p tcp --tcp-flags SYN,RST SYN -j TCPMSS --set-mss 1200`);

/** Prints the words for a permanent entry of eth0, with which packets reach the bridge without ARP. */
const NEIGHBOUR =
  "echo $(ip -4 -br addr show eth0 | grep -oE '([0-9]+[.]){3}[0-9]+') lladdr $(ip -br link show eth0 | grep -oE '(..:){5}..')";

export const BYSTANDER_ROWS: readonly Row[] = [
  ...LOOKALIKE_ROWS,
  row(
    "a drop behind a queue that passes packets on",
    TO_WEB,
    [
      iptables(SERVER, "INPUT -t mangle -p tcp -j NFQUEUE --queue-bypass"),
      filter(SERVER, "input", "tcp dport 80 drop"),
    ],
    "firewall_rule in n_web.1",
    /dport 80 drop/,
  ),
  row(
    "a queue without a program",
    TO_WEB,
    [iptables(SERVER, "INPUT -p tcp -j NFQUEUE")],
    "firewall_rule in n_web.1",
    /queues/,
  ),
  row(
    "a low TTL before a rule that sets the DSCP",
    TO_OUTSIDE,
    [iptables(CLIENT, "OUTPUT -t mangle -p tcp -j TTL --ttl-set 1"), filter(CLIENT, "output", "ip dscp set cs1")],
    "ttl in n_client.1",
    /table ip mangle sets the TTL/,
  ),
  row(
    "a redirection by iptables-legacy beside an MSS clamp",
    TO_OUTSIDE,
    [
      clamp("node1", "PREROUTING"),
      iptables(
        "node1",
        `PREROUTING -t nat -p tcp -d ${OUTSIDE.server} -j DNAT --to ${OUTSIDE.server}:81`,
        "iptables-legacy",
      ),
    ],
    "foreign_translation on node1",
    /iptables-legacy/,
  ),
  row(
    "a damaged header behind an MSS clamp",
    TO_WEB,
    [clamp(CLIENT, "OUTPUT"), filter("switch", "forward", "udp dport 4789 @th,320,16 set 1")],
    "bad_checksum in n_web.1",
    /checksum of its IP header is wrong.*before they arrive/,
  ),
  row(
    "a changed port before an MSS clamp",
    TO_WEB,
    [filter(SERVER, "output", "tcp sport 80 tcp sport set 81"), clamp(SERVER, "POSTROUTING")],
    "foreign_translation in n_web.1",
    /sport set/,
  ),
  row(
    "a changed port while VXLAN is not tracked",
    TO_WEB,
    [
      filter(SERVER, "postrouting", "tcp sport 80 tcp sport set 81"),
      chain("node2", "ip", "filter hook prerouting priority raw", "udp dport 4789 notrack"),
    ],
    "foreign_translation in n_web.1",
    /sport set/,
  ),
  row(
    "a bridge with STP and filters that pass all",
    "app srv:80",
    [
      network("-d bridge -o com.docker.network.bridge.name=brlab"),
      ...LOCAL_PAIR,
      tc("node1", PORTS, `ingress ${PASS}`),
      sysctl("node1", "net.bridge.bridge-nf-call-iptables", "0"),
      (site) => script("app", `ip neigh replace ${runIn(site, "srv", NEIGHBOUR).trim()} dev eth0`)(site),
      script(
        "node1",
        `ip link set brlab type bridge forward_delay 3000 stp_state 1; l=$(echo ${PORTS} | cut -d" " -f2); ip link set $l down; ip link set $l up; sleep 1`,
      ),
    ],
    "bridge_port on node1",
    /STP/,
  ),
  row(
    "a filter that takes packets before a qdisc with old drops",
    TO_WEB,
    [
      qdisc(CLIENT, "eth0", "tbf rate 1gbit burst 1000 latency 50ms"),
      script(
        CLIENT,
        "busybox ping -c1 -W1 -s1300 10.77.0.1 || :; tc qdisc change dev eth0 root tbf rate 1gbit burst 1mb latency 50ms",
      ),
      tc(CLIENT, "eth0", "egress protocol ip bpf da bytecode '1,6 0 0 4'"),
    ],
    "tc_filter in n_client.1",
    /tc filter/,
  ),
  row(
    "dropped VXLAN from a link with a mirror",
    TO_WEB,
    [
      DEAD_LINK("node1"),
      tc("node1", "eth0", "egress protocol ip u32 match ip dport 4789 0xffff action mirred egress mirror dev vpn0"),
      filter("switch", "forward", "udp dport 4789 drop"),
    ],
    "lost_between_nodes between node1 and node2",
    /Allow.*4789/,
  ),
  row(
    "a mark that is saved afterwards",
    TO_WEB,
    [
      chain(
        CLIENT,
        "ip",
        "route hook output priority -150",
        "tcp dport 80 meta mark set 7; tcp dport 80 ct mark set meta mark",
      ),
      ip(CLIENT, "rule", "pref 9 fwmark 7 blackhole"),
    ],
    "discarding_route in n_client.1",
    /fwmark/,
    /meta mark set/,
  ),
];
