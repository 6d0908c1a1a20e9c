// Planted faults for the causes that no other group of rows has.
import {
  app,
  command,
  filter,
  freshAgent,
  ip,
  network,
  qdisc,
  script,
  server,
  service,
  sysctl,
} from "#test-cluster/faults/planted/changes.ts";
import {
  CLIENT,
  FIXED,
  IN_LAB,
  LAB_PAIR,
  LOCAL_PAIR,
  ONLY_IPV6,
  type Row,
  row,
  SERVER,
  socat,
  TO_SRV,
  TO_WEB,
  using,
} from "#test-cluster/faults/planted/rows/row.ts";
import { OUTSIDE, SILENT, TOOLS, WEB } from "#test-cluster/faults/planted/site.ts";

const FRONT = "--network n_front";
const APP_TO_OUTSIDE = `app ${OUTSIDE.server}:80`;
const MACVLAN = "-d macvlan --subnet 10.78.0.0/24";
const BRIDGE = "-d bridge --subnet 10.88.0.0/24";
const AT_FIXED = `--node node2 ${FRONT} --ip ${FIXED}`;
const datagram = (to: string): string => `echo hi | socat -t 0.5 - UDP:${to} | grep -q .`;
const localnet = (value: number): string =>
  `for f in /proc/sys/net/ipv4/conf/ts*/route_localnet; do grep -qx ${1 - value} $f && echo ${value} >$f || :; done`;
const CROWD = "for i in $(seq 60); do socat -u TCP:127.0.0.1:80,retry=99,interval=0.01 /dev/null & done";

export const RARE_ROWS: readonly Row[] = [
  using(
    "",
    row(
      "rare: a client that was stopped",
      "app n_web:80",
      [app(), command("stop -t 0 app", "ps")],
      "client_not_running in app",
    ),
  ),
  row(
    "rare: a server on the network host",
    `${CLIENT} srv:8099`,
    [server(socat("TCP-LISTEN:8099"), "--node node2 --network host")],
    "target_on_host_network",
  ),
  row(
    "rare: a program of the node has the published port",
    "node2 node1:8093",
    [
      server("exec socat TCP-LISTEN:8093,fork /dev/null", "--node node1 --network host"),
      service(`-p 8093:80 --constraint node.hostname==node2 ${WEB}`),
    ],
    "port_taken on node1",
  ),
  row(
    "rare: a policy for another client",
    `${CLIENT} svc:80`,
    [service(`${FRONT} --allow-from n_db ${WEB}`)],
    "policy_denied",
  ),
  row(
    "rare: an allowed name from the hosts file",
    "app shop.example:80",
    [app(`${FRONT} --allow-to shop.example --add-host shop.example:${OUTSIDE.server}`)],
    "policy_differs in app",
  ),
  row(
    "rare: a macvlan and its own host",
    "app 10.78.0.2:8080",
    [
      ip("node1", "addr", "10.78.0.2/24 dev eth0"),
      network(`${MACVLAN} -o parent=eth0`),
      app(`${IN_LAB} --ip 10.78.0.70`),
    ],
    "parent_isolated on node1",
  ),
  row(
    "rare: a private macvlan",
    "app srv:80",
    [network(`${MACVLAN} -o parent=eth0 -o macvlan_mode=private`), ...LOCAL_PAIR],
    "lan_isolation on node1",
  ),
  row(
    "rare: a parent interface without a carrier",
    "app srv:80",
    [
      script("node1", "ip link add eth3 up type veth peer eth4; ip link set eth4 up", "ip link del eth3"),
      network(`${MACVLAN} -o parent=eth3`),
      ...LOCAL_PAIR,
      script("node1", "ip link set eth4 down; sleep 1"),
    ],
    "link_down on node1",
  ),
  using(
    'curl -fs -m 0.5 -H "Padding: $(printf %7000s x)" http://srv/',
    row(
      "rare: a tight shaper",
      "app srv:80",
      [app(), server(), qdisc("app", "eth0", "tbf rate 64kbit burst 3000 latency 2s")],
      "shaper in app",
    ),
  ),
  row(
    "rare: a sysctl that the agent restores",
    "node1 localhost:8080",
    [freshAgent("node1"), script("node1", localnet(0))],
    "changed_sysctl on node1",
  ),
  row(
    "rare: the embedded resolver in --dns",
    "app shop.example:80",
    [app(`${FRONT} --dns 127.0.0.11`)],
    "dns_loop in app",
  ),
  row(
    "rare: a server that accepts too slowly",
    TO_SRV,
    [
      server(`${CROWD}; exec socat -t 5 TCP-LISTEN:80,fork,max-children=1,backlog=999 SYSTEM:'sleep 0.7'`),
      script("srv", "sleep 3"),
    ],
    "overloaded in srv",
  ),
  using(
    datagram("srv:7000"),
    row(
      "rare: a UDP socket that serves its first client",
      `${CLIENT} srv:7000/udp`,
      [
        server("exec socat -u UDP4-LISTEN:7000 /dev/null", AT_FIXED),
        sysctl("srv", "net.ipv4.icmp_ratemask", "0"),
        script(SERVER, `echo hi | socat -u - UDP:${FIXED}:7000`),
      ],
      "socket_connected in srv",
    ),
  ),
  using(
    datagram("srv:7000"),
    row(
      "rare: a datagram that is answered from another port",
      `${CLIENT} srv:7000/udp`,
      [
        server(
          "echo 'echo hi | socat -u - UDP:$SOCAT_PEERADDR:$SOCAT_PEERPORT' >/tmp/h; exec socat -u UDP4-RECVFROM:7000,fork 'EXEC:sh /tmp/h'",
        ),
      ],
      "answer_source in srv",
    ),
  ),
  using(
    datagram("0.0.0.0:7000"),
    row(
      "rare: a full socket behind the unspecified address",
      "srv 0.0.0.0:7000/udp",
      [
        server("mkfifo /tmp/f; exec socat -u UDP-RECV:7000,rcvbuf=2048 OPEN:/tmp/f"),
        script("srv", "for i in $(seq 9); do echo hi | socat -u - UDP:127.0.0.1:7000; done"),
      ],
      "socket_full in srv",
    ),
  ),
  row("rare: no socket behind the unspecified address", `${CLIENT} 0.0.0.0:80`, [], `no_socket in ${CLIENT}`),
  using(
    `curl -fs -m 1 http://${SILENT}/`,
    row(
      "rare: a second address that hangs",
      "app shop.example:80",
      [app(`${FRONT} --add-host shop.example:${OUTSIDE.server} --add-host shop.example:${SILENT}`)],
      "address_hangs",
    ),
  ),
  using(
    "printf %3000s x >/tmp/d; socat -t 0.5 - UDP:srv:7000 </tmp/d | grep -q x",
    // The bits are the fragment offset of the inner packet.
    row(
      "rare: fragments that a switch drops",
      `${CLIENT} srv:7000/udp`,
      [
        server("exec socat UDP4-RECVFROM:7000,fork PIPE"),
        filter("switch", "forward", "udp dport 4789 @th,291,13 != 0 drop"),
      ],
      "fragments_lost on node1",
    ),
  ),
  row(
    "rare: IPv6 is turned off in the server",
    "app srv:80",
    [ONLY_IPV6, ...LAB_PAIR, sysctl("srv", "net.ipv6.conf.eth0.disable_ipv6", "1")],
    "ipv6_disabled in srv",
  ),
  using(
    "busybox ping -c1 -W1 n_web.1",
    row(
      "rare: pings that are ignored",
      `${CLIENT} ${SERVER}`,
      [sysctl(SERVER, "net.ipv4.icmp_echo_ignore_all", "1")],
      `pings_ignored in ${SERVER}`,
    ),
  ),
  row(
    "rare: a route through an internal network",
    APP_TO_OUTSIDE,
    [network(`${BRIDGE} --internal`), app(`${FRONT} ${IN_LAB}`), ip("app", "route", `${OUTSIDE.server} via 10.88.0.1`)],
    "internal_network",
  ),
  row(
    "rare: a DNS server on another bridge",
    "app shop.example:80",
    [network(BRIDGE), server(undefined, `--node node1 ${IN_LAB} --ip 10.88.0.9`), app("--dns 10.88.0.9")],
    "isolated_networks on node1",
  ),
  row(
    "rare: a source address that is not the container's",
    `app ${FIXED}:80`,
    [
      app(),
      server(undefined, AT_FIXED),
      script(
        "app",
        `busybox ping -c1 -W1 ${FIXED}; ip neigh change ${FIXED} dev eth0 nud permanent
         ip addr add 10.77.0.251/32 dev lo; ip route add ${FIXED} dev eth0 src 10.77.0.251`,
      ),
    ],
    "wrong_sender in app",
  ),
  row(
    "rare: a proxy without tasks",
    "app shop.example:80",
    [app(`${FRONT} -e http_proxy=http://n_off:80`)],
    "no_backend in app",
  ),
  row(
    "rare: a routed bridge without a published port",
    "app 10.88.0.9:80",
    [
      network(`${BRIDGE} -o com.docker.network.bridge.gateway_mode_ipv4=routed`),
      server(undefined, `--node node1 --network name=lab,ip=10.88.0.9 ${FRONT}`),
      command(`run -d --name app --node node2 ${FRONT} ${TOOLS}`, "rm -f app"),
      ip("node2", "route", "10.88.0.0/24 via $NODE1"),
    ],
    "not_published on node1",
  ),
  row(
    "rare: a switch that passes only the sessions of the agents",
    TO_WEB,
    [filter("switch", "forward", "meta l4proto icmp drop; th dport 4789 drop")],
    "nodes_unreachable between node1 and node2",
  ),
];
