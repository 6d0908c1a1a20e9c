// Planted faults: the names and addresses by which clients try to reach published ports.
import { app, ip, network, script, server } from "#test-cluster/faults/planted/changes.ts";
import {
  CLIENT,
  FIXED,
  IN_LAB,
  type Row,
  row,
  socat,
  TO_OUTSIDE,
  using,
} from "#test-cluster/faults/planted/rows/row.ts";

const publishing = (ports: string, node = "node1") => server(undefined, `--node ${node} -p ${ports}`);
const WITH_HOST_NAME = app("--network n_front --add-host host.docker.internal:host-gateway");
const TO_HOST = "app host.docker.internal:8090";
const TO_LOCALHOST = "node1 localhost:8090";
const IPV6 = [ip("node1", "addr", "fd99::1/64 dev eth0 nodad"), ip("node2", "addr", "fd99::2/64 dev eth0 nodad")];
const ONLY_IPV4 = [
  ...IPV6,
  network("--ipv6 -d overlay"),
  server(socat("TCP4-LISTEN:80"), `--node node1 ${IN_LAB} -p 8090:80`),
];
/** An earlier row may have used the default bridge. */
const UNTIL_BRIDGE_IS_GONE = `for i in $(seq 600); do [ -n "$(ip addr show to 172.17.0.1)" ] || exit 0; sleep 0.1; done; exit 1`;
const FLUSH_TRANSIT_ROUTES = `routes() { ip route show root 249.0.0.0/8; }; before=$(routes)
  for prefix in $(routes | cut -d" " -f1); do ip route del $prefix; done
  for i in $(seq 100); do [ "$(routes)" = "$before" ] && break; sleep 0.1; done`;

export const NODE_PORT_ROWS: readonly Row[] = [
  row(
    "swapped ports",
    "outside node1:8090",
    [publishing("80:8090")],
    "port_not_published on node1",
    /swapped, publish 8090:80/,
  ),
  row(
    "localhost and a random port",
    TO_LOCALHOST,
    [publishing("8090")],
    "port_not_published on node1",
    /srv publishes its port 8090 as/,
  ),
  row(
    "localhost and a port of another node",
    TO_LOCALHOST,
    [publishing("8090:80", "node2")],
    "port_on_other_node",
    /only on node2/,
  ),
  row(
    "localhost and a wrong target port",
    TO_LOCALHOST,
    [publishing("8090:81")],
    "not_listening in srv",
    /only on 80/,
    /publishes 8090:81/,
  ),
  row(
    "a port that only another service publishes",
    "outside node2:80",
    [server()],
    "port_not_published on node2",
    /If you mean.*n_web.*--publish 80:PORT/,
  ),
  row(
    "a port on an address that its node has lost",
    "outside node1:8090",
    [
      script("node1", "ip addr add 10.99.0.1/32 dev eth0; sleep 2"),
      publishing("10.99.0.1:8090:80"),
      script("node1", "ip addr del 10.99.0.1/32 dev eth0; sleep 2"),
    ],
    "port_not_published on node1",
    /10\.99\.0\.1, which no node has/,
  ),
  row("healthy: localhost on a node", "node1 localhost:8080", []),
  row("the loopback address of IPv6", "node1 [::1]:8080", [], "port_not_published", /not at ::1/, /127\.0\.0\.1/),
  row(
    "IPv6 to a container without it",
    "node2 [fd99::1]:8090",
    [...IPV6, publishing("8090:80")],
    "port_not_published",
    /no IPv6 address/,
  ),
  row("IPv6 to a server that listens only for IPv4", "node2 [fd99::1]:8090", ONLY_IPV4, "wrong_family in srv"),
  using(
    "",
    row(
      "IPv6 from outside to a server that listens only for IPv4",
      "outside:fd99::7 [fd99::1]:8090",
      ONLY_IPV4,
      "wrong_family in srv",
    ),
  ),
  row("healthy: IPv6 to the routing mesh", "node2 [fd99::1]:8080", IPV6),
  row(
    "the host's name and a port on loopback",
    TO_HOST,
    [publishing("127.0.0.1:8090:80"), WITH_HOST_NAME],
    "port_not_published on node1",
    /srv publishes port 8090\/tcp only at the address 127\.0\.0\.1/,
  ),
  row(
    "the host's name and a wrong target port",
    TO_HOST,
    [publishing("8090:81"), WITH_HOST_NAME],
    "not_listening in srv",
    /publishes 8090:81/,
  ),
  row("healthy: the host's name", "app host.docker.internal:8080", [WITH_HOST_NAME]),
  row(
    "an overlay's address from a node",
    `node1 ${FIXED}:80`,
    [publishing(`8090:80 --network n_front --ip ${FIXED}`)],
    "port_not_published",
    /overlay network n_front/,
    /port 8090 of node1/,
  ),
  row(
    "a bridge's address from another node",
    "node2 10.88.0.9:80",
    [network("-d bridge --subnet 10.88.0.0/24"), publishing(`8090:80 ${IN_LAB} --ip 10.88.0.9`)],
    "port_not_published",
    /only on node1/,
  ),
  row(
    "an overlay's gateway as the host",
    `${CLIENT} 10.77.0.1:8080`,
    [],
    "vacant_address on node1",
    /gateway of .* n_front/,
    /host-gateway/,
  ),
  row(
    "an unused bridge's gateway as the host",
    `${CLIENT} 172.17.0.1:8080`,
    [script("node1", UNTIL_BRIDGE_IS_GONE)],
    "vacant_address on node1",
    /gateway of .* bridge/,
    /host-gateway/,
  ),
  row(
    "the network host of another node",
    "outside node1:80",
    [server(undefined, "--node node2 --network host")],
    "port_not_published on node1",
    /srv on node2/,
  ),
  row("healthy: deleted routes that the agent restores", TO_OUTSIDE, [script("node1", FLUSH_TRANSIT_ROUTES)]),
];
