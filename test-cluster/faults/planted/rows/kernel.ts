// Planted faults: the kernel's state.
import { chain, filter, ip, qdisc, script, sysctl } from "#test-cluster/faults/planted/changes.ts";
import { CLIENT, type Row, row, SERVER, TO_OUTSIDE, TO_WEB } from "#test-cluster/faults/planted/rows/row.ts";

export const KERNEL_ROWS: readonly Row[] = [
  row(
    "a route into the client's VPN",
    TO_WEB,
    [
      script(CLIENT, "ip tuntap add tun0 mode tun; ip link set tun0 up", "ip link del tun0"),
      ip(CLIENT, "route", "10.77.0.0/25 dev tun0"),
    ],
    "wrong_route in n_client.1",
    /tun0/,
  ),
  row(
    "a rule as wg-quick adds it",
    TO_WEB,
    [
      script(CLIENT, "ip tuntap add tun0 mode tun; ip link set tun0 up", "ip link del tun0"),
      ip(CLIENT, "route", "default dev tun0 table 51"),
      ip(CLIENT, "rule", "pref 9 not fwmark 51 lookup 51"),
    ],
    "wrong_route in n_client.1",
    /fwmark/,
  ),
  row(
    "a mark that selects a blackhole",
    TO_WEB,
    [
      chain(CLIENT, "ip", "route hook output priority -150", "tcp dport 80 meta mark set 7"),
      ip(CLIENT, "rule", "pref 9 fwmark 7 blackhole"),
    ],
    "discarding_route in n_client.1",
    /fwmark/,
  ),
  row(
    "an IPsec policy in the server",
    TO_WEB,
    [script(SERVER, "ip xfrm policy add dst 10.77.0.0/24 dir in tmpl proto esp", "ip xfrm policy flush")],
    "ipsec_policy in n_web.1",
    /IPsec/,
  ),
  row(
    "an IPsec policy without keys on a node",
    TO_WEB,
    [
      script(
        "node1",
        "ip xfrm policy add dst $NODE2 proto udp dir out tmpl proto esp",
        "ip xfrm policy flush; ip xfrm state flush",
      ),
    ],
    "ipsec_policy on node1",
    /IPsec/,
  ),
  row(
    "answers that are not tracked",
    TO_WEB,
    [chain(CLIENT, "ip", "filter hook prerouting priority raw", "tcp sport 80 notrack")],
    "untracked in n_client.1",
    /notrack/,
  ),
  row(
    "a client without ARP",
    TO_WEB,
    [script(CLIENT, "ip link set eth0 arp off", "ip link set eth0 arp on")],
    "arp_ignored in n_client.1",
    /ARP/,
  ),
  row(
    "a server that drops its ARP",
    TO_WEB,
    [chain(SERVER, "arp", "filter hook output priority 0", "policy drop"), script(SERVER, "ip neigh flush all")],
    "firewall_rule in n_web.1",
    /planted/,
  ),
  row(
    "a bridge in the client with the same subnet",
    TO_WEB,
    [
      script(
        CLIENT,
        "ip link add docker0 up type bridge; ip addr add 10.77.0.126/25 dev docker0",
        "ip link del docker0",
      ),
    ],
    "wrong_route in n_client.1",
    /docker0/,
  ),
  row(
    "answers by another network",
    TO_WEB,
    [ip(SERVER, "route", "10.77.0.0/25 dev eth1")],
    "wrong_route in n_web.1",
    /eth1/,
  ),
  row(
    "answers from another port",
    TO_WEB,
    [filter(SERVER, "postrouting", "tcp sport 80 tcp sport set 81")],
    "foreign_translation in n_web.1",
    /sport set/,
  ),
  row(
    "a BPF filter of tc",
    TO_WEB,
    [
      script(
        SERVER,
        "tc qdisc add dev eth0 clsact; tc filter add dev eth0 egress bpf da bytecode '1,6 0 0 2'",
        "tc qdisc del dev eth0 clsact",
      ),
    ],
    "tc_filter in n_web.1",
    /tc filter/,
  ),
  row(
    "a link that does not forward",
    TO_OUTSIDE,
    [sysctl("node1", "net.ipv4.conf.eth0.forwarding", "0")],
    "not_forwarding on node1",
    /forwarding/,
  ),
  row(
    "a source that the node does not have",
    TO_OUTSIDE,
    [chain("node1", "ip", "nat hook postrouting priority 50", "tcp dport 80 snat to 192.0.2.77")],
    "foreign_translation on node1",
    /snat/,
  ),
  row(
    "a wrong MAC for the gateway",
    TO_OUTSIDE,
    [script("node1", "ip neigh replace $ROUTER dev eth0 lladdr 02:00:00:00:00:99", "ip neigh del $ROUTER dev eth0")],
    "wrong_neighbour on node1",
    /00:99/,
  ),
  row("the port of the managers", `${CLIENT} node1:2377`, [], "closed_port on node1", /managers/),
  row(
    "a redirection by tc",
    TO_WEB,
    [
      script(
        CLIENT,
        "tc qdisc add dev eth0 clsact; tc filter add dev eth0 egress protocol ip u32 match ip dport 80 0xffff action mirred egress redirect dev lo",
        "tc qdisc del dev eth0 clsact",
      ),
    ],
    "tc_filter in n_client.1",
    /tc filter/,
  ),
  row(
    "a rule that rewrites the MAC",
    TO_WEB,
    [
      chain(
        CLIENT,
        "netdev",
        "filter hook egress device eth0 priority 0",
        "tcp dport 80 ether daddr set 02:00:00:00:00:77",
      ),
    ],
    "wrong_mac in n_client.1",
    /daddr set/,
  ),
  row(
    "a conntrack zone for one direction",
    TO_WEB,
    [chain(CLIENT, "ip", "filter hook output priority raw", "tcp dport 80 ct zone set 5")],
    "untracked in n_client.1",
    /zone/,
  ),
  row(
    "a router that sends packets back",
    `${CLIENT} 203.0.113.77:80`,
    [ip("router", "route", "203.0.113.77 via $NODE1")],
    "routing_loop on node1",
    /loop|back/,
  ),
  row(
    "dropped VXLAN among harmless oddities",
    TO_WEB,
    [
      qdisc(CLIENT, "eth0", "tbf rate 1gbit burst 1mb latency 50ms"),
      ip(CLIENT, "route", "blackhole 10.99.0.0/16"),
      chain(CLIENT, "ip", "nat hook postrouting priority 50", "oif eth0 masquerade"),
      filter(SERVER, "input", "tcp dport 81 drop"),
      filter("switch", "forward", "ip saddr $NODE2 udp dport 4789 drop"),
    ],
    "lost_between_nodes between node1 and node2",
    /4789/,
  ),
];
