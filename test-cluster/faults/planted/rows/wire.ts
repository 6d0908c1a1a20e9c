// Planted faults: between the nodes and beyond.
import { eventually } from "#test-cluster/e2e/fixture.ts";
import {
  app,
  type Change,
  chain,
  filter,
  freshAgent,
  ip,
  network,
  script,
  server,
  sysctl,
} from "#test-cluster/faults/planted/changes.ts";
import { BEYOND_ROWS } from "#test-cluster/faults/planted/rows/beyond.ts";
import {
  CLIENT,
  IN_LAB,
  LAB_PAIR,
  quick,
  type Row,
  row,
  SERVER,
  TO_OUTSIDE,
  TO_WEB,
  using,
} from "#test-cluster/faults/planted/rows/row.ts";
import { OUTSIDE, runIn, SILENT } from "#test-cluster/faults/planted/site.ts";
import { startInNode } from "#test-cluster/harness/namespaces/namespace-hosts.ts";

const switchMtu = (port: string): Change =>
  script("switch", `ip link set ${port} mtu 1300`, `ip link set ${port} mtu 1500`);

const echoOutside: Change = async (site) => {
  const pid = startInNode(
    site.node("node3"),
    ["socat", `UDP4-RECVFROM:5151,fork,bind=${OUTSIDE.server}`, "PIPE"],
    "echo.log",
  );
  await eventually("socat listens", 5_000, () => runIn(site, "router", "ss -Hlnu sport 5151") !== "");
  return () => process.kill(pid);
};
const ECHO = `${OUTSIDE.server}:5151`;
const ECHO_INSIDE = server("exec socat UDP4-RECVFROM:5151,fork PIPE");
const echoed = (bytes: number, to: string): string =>
  `printf %${bytes}s x >/tmp/d; socat -t 0.5 - UDP:${to} </tmp/d | grep -q x`;
const noFragments = (place: string): Change =>
  chain(place, "netdev", "filter hook ingress device eth0 priority 0", "ip frag-off & 0x1fff != 0 drop");

/** `app` sends one datagram while a rule leads it astray. */
const staleEntry =
  (port: number): Change =>
  async (site) => {
    const undo = await chain(
      "node1",
      "ip",
      "nat hook prerouting priority -150",
      `udp dport 5151 dnat to ${SILENT}`,
    )(site);
    runIn(site, "app", `echo hi | socat -u - UDP:${ECHO},sp=${port}`);
    undo();
    return () => runIn(site, "node1", "conntrack -D -p udp --dport 5151 2>&1 || :");
  };

const ON_LAN = [
  network("-d macvlan -o parent=eth0 --subnet 10.78.0.0/24"),
  app(IN_LAB),
  server(undefined, `--node node2 ${IN_LAB} --ip 10.78.0.50`),
  ip("router", "addr", "10.78.0.50/24 dev eth0"),
  filter("router", "input", "ip daddr 10.78.0.50 drop"),
];
/** `app` has learned the MAC of this place for the server's address. */
const learned =
  (place: string): Change =>
  (site) => {
    const mac = runIn(site, place, "ip -br link show eth0").split(/\s+/)[2];
    return script("app", `ip neigh replace 10.78.0.50 dev eth0 nud reachable lladdr ${mac}`)(site);
  };

export const WIRE_ROWS: readonly Row[] = [
  ...BEYOND_ROWS,
  row(
    "a duplicate of a floating address",
    `${CLIENT} 10.79.0.7:8080`,
    [
      ip("node1", "addr", "10.79.0.1/24 dev eth0"),
      ip("router", "addr", "10.79.0.7/24 dev eth0"),
      script("node1", "ping -c1 -W1 10.79.0.7"),
      ip("node2", "addr", "10.79.0.7/24 dev eth0"),
    ],
    "duplicate_address on node2",
    /two machines have the address 10\.79\.0\.7: node2/,
  ),
  using(
    echoed(1, `${ECHO},sp=5001`),
    row("a stale flow of another client", `${CLIENT} ${ECHO}/udp`, [echoOutside, app(), staleEntry(5002)]),
  ),
  using(
    echoed(3000, ECHO),
    row(
      "fragments that a router drops",
      `${CLIENT} ${ECHO}/udp`,
      [echoOutside, noFragments("router")],
      "large_unanswered on node1",
      /fragments/,
      /node1, leaving by eth0/,
    ),
  ),
  using(
    echoed(3000, "srv:5151"),
    row(
      "fragments that the server drops",
      `${CLIENT} srv:5151/udp`,
      [ECHO_INSIDE, noFragments("srv")],
      "firewall_rule in srv",
      /fragments/,
      /in srv/,
    ),
  ),
  using(
    echoed(3000, "srv:5151"),
    row(
      "fragments of answers that the client drops",
      `${CLIENT} srv:5151/udp`,
      [ECHO_INSIDE, noFragments(CLIENT)],
      "firewall_rule in n_client.1",
      /fragments/,
      /in n_client/,
    ),
  ),
  using(
    echoed(3000, ECHO),
    row(
      "fragments that arrive at a server with a size limit",
      `${CLIENT} ${ECHO}/udp`,
      [echoOutside, filter("router", "input", "udp dport 5151 udp length gt 1430 drop")],
      "large_unanswered on node1",
      /get no answer/,
      /size limit/,
    ),
  ),
  using(echoed(3000, "srv:5151"), row("fragments that pass", `${CLIENT} srv:5151/udp`, [ECHO_INSIDE])),
  using(
    "echo hi | socat -u - UDP:srv:5151",
    row("fragments for a server that never answers", `${CLIENT} srv:5151/udp`, [
      server("exec socat -u UDP4-RECV:5151 /dev/null"),
    ]),
  ),
  using(
    echoed(1, `${ECHO},sp=5000`),
    row(
      "a stale flow from a fixed port",
      `app ${ECHO}/udp`,
      [echoOutside, app(), staleEntry(5000)],
      "stale_conntrack on node1",
      /conntrack entry on node1/,
      /--sport 5000/,
    ),
  ),
  using(
    echoed(1, "10.79.0.1:5151,sp=5000"),
    row(
      "a flow that was answered before its address had a translation",
      "app 10.79.0.1:5151/udp",
      [
        freshAgent("node1"),
        network("-d bridge --subnet 10.79.0.0/24"),
        app(`${IN_LAB} --ip 10.79.0.9`),
        server("exec socat UDP4-RECVFROM:5151,fork PIPE", "--node node1 -p 5151:5151/udp"),
        script(
          "node1",
          "conntrack -I -p udp -s 10.79.0.9 -d 10.79.0.1 --sport 5000 --dport 5151 -t 60 -u SEEN_REPLY 2>&1",
          "conntrack -D -p udp --dport 5151 2>&1 || :",
        ),
      ],
      "stale_conntrack on node1",
    ),
  ),
  using(
    echoed(3000, ECHO),
    row("a stale flow that the client has left", `app ${ECHO}/udp`, [echoOutside, app(), staleEntry(40_000)]),
  ),
  row(
    "a duplicate of the server's address",
    "app srv:80",
    [...ON_LAN, learned("router")],
    "duplicate_address in srv",
    /two machines have the address 10\.78\.0\.50/,
  ),
  row(
    "a duplicate that is not the cause",
    "app srv:80",
    [...ON_LAN, learned("srv"), filter("switch", "forward", "tcp dport 80 drop")],
    "lost_between_nodes between node1 and node2",
    /Let the switch/,
  ),
  row(
    "a switch that drops VXLAN",
    TO_WEB,
    [filter("switch", "forward", "udp dport 4789 drop")],
    "lost_between_nodes between node1 and node2",
    /node1.*node2/,
    /4789/,
  ),
  row(
    "a switch that drops VXLAN one way",
    TO_WEB,
    [filter("switch", "forward", "ip saddr $NODE2 udp dport 4789 drop")],
    "lost_between_nodes between node1 and node2",
    /node2.*node1/,
    /4789/,
  ),
  quick(
    "30 % loss",
    TO_WEB,
    [filter("switch", "forward", "meta l4proto != tcp numgen random mod 10 < 3 drop")],
    "loss_between_nodes between node1 and node2",
    /node1/,
    /node2/,
    /\d ?%|\d+ of \d+/,
  ),
  row(
    "5 % loss",
    TO_WEB,
    [filter("switch", "forward", "udp dport 4789 numgen random mod 20 0 drop")],
    "loss_between_nodes between node1 and node2",
    /node1/,
    /node2/,
    /\d ?%|\d+ of \d+/,
  ),
  quick("a small MTU", TO_WEB, [switchMtu("port1")], "mtu between node1 and node2", /more than \d+ bytes/, /MTU/),
  row(
    "a small MTU, and a server that ignores pings",
    TO_WEB,
    [switchMtu("port1"), sysctl(SERVER, "net.ipv4.icmp_echo_ignore_all", "1")],
    "mtu between node1 and node2",
    /MTU/,
  ),
  row("a small MTU on the way out", TO_OUTSIDE, [switchMtu("port3")], "mtu in n_client.1", /MTU/),
  row(
    "a router that prohibits",
    TO_OUTSIDE,
    [filter("router", "input", "tcp dport 80 reject with icmpx admin-prohibited")],
    "refused_outside",
    /prohibit/,
  ),
  row(
    "a closed port outside",
    `${CLIENT} ${OUTSIDE.server}:81`,
    [],
    "refused_outside",
    /203\.0\.113\.10/,
    /refuse|reset/,
  ),
  row(
    "a switch that admits no further MACs",
    "app srv:80",
    [
      network("-d macvlan -o parent=eth0 --subnet 10.78.0.0/24"),
      ...LAB_PAIR,
      filter("switch", "forward", "arp saddr ip 10.78.0.0/24 drop; ip saddr 10.78.0.0/24 drop"),
    ],
    "no_neighbour in app",
    /switch/,
  ),
];
