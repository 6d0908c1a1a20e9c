// Planted faults that are adapted from public bug reports.
import { app, command, network, script, server } from "#test-cluster/faults/planted/changes.ts";
import { CLIENT, IN_LAB, type Row, row, socat, TO_SRV } from "#test-cluster/faults/planted/rows/row.ts";

const LOCAL = `--node node1 ${IN_LAB}`;
const ADDRESS = "fd00:80::50";
/** One process replaces the address, so that the agent does not restore it in between. */
const DETECT_AGAIN = `sysctl -qw net.ipv6.conf.eth0.accept_dad=1 net.ipv6.conf.eth0.dad_transmits=60
  printf 'addr %s ${ADDRESS}/64 dev eth0\\n' del add | ip -batch -`;
const STRICT = "s=200; while read l; do case $l in Host:*_*) s=400;; ?) break;; esac; done; echo HTTP/1.0 $s X; echo";

const handler = (text: string): string => `echo '${text}' >/tmp/h; exec socat -t 5 TCP-LISTEN:80,fork 'EXEC:sh /tmp/h'`;

export const REPORTED_ROWS: readonly Row[] = [
  row(
    "a tentative address",
    "app srv:80",
    [
      network("-d bridge --ipv6 --ipv4=false --subnet fd00:80::/64"),
      app(IN_LAB),
      server(undefined, `${LOCAL} --ip6 ${ADDRESS}`),
      script("srv", DETECT_AGAIN),
    ],
    "missing_address in srv",
    /srv/,
    /tentative/,
  ),
  row(
    "a bridge with STP",
    "app srv:80",
    [
      network("-d bridge -o com.docker.network.bridge.name=brlab"),
      app(IN_LAB),
      script("node1", "ip link set brlab type bridge forward_delay 3000 stp_state 1"),
      server(undefined, LOCAL),
    ],
    "bridge_port on node1",
    /brlab/,
    /STP/,
  ),
  row(
    "a host name with an underscore",
    `${CLIENT} my_api:80`,
    [server(handler(STRICT), "--node node2 --network n_front --network-alias my_api")],
    "host_rejected in srv",
    /underscores/,
  ),
  row(
    "a request that the CPU limit delays",
    TO_SRV,
    [server(handler("read l && while :; do :; done")), command("update --cpus 0.05 srv", "update --cpus 1 srv")],
    "cpu_throttled in srv",
    /--cpus/,
  ),
  row(
    "a name for a host whose program is on the loopback address",
    "app host.docker.internal:8099",
    [
      server(socat("TCP-LISTEN:8099,bind=127.0.0.1"), "--node node1 --network host"),
      app("--network n_front --add-host host.docker.internal:host-gateway"),
    ],
    "wrong_address on node1",
    /node1/,
    /only at 127\.0\.0\.1/,
  ),
];
