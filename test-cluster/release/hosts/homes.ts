// Puts the hosts of a test cluster on "the internet", which is its switch, and behind the NAT routers of homes.
//
//   server 192.0.2.N ── switch ── 192.0.2.20N router 192.168.1.254 ── node 192.168.1.1N
//
// All homes have the same subnet, so their first nodes have the same address.

import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import type { FormOptions } from "#test-cluster/harness/namespaces/form.ts";
import { type Host, hostOf } from "#test-cluster/release/hosts/host.ts";
import { createNamespace, gatewayOf, inNamespace, routerOf, runAt } from "#test-cluster/release/hosts/outside.ts";

export type Home = {
  readonly site: string;
  /** Its router chooses random ports, and forgets a flow after 30 s. */
  readonly isStrict?: true;
  /** Of its uplink. */
  readonly mtu?: number;
};

/** "server" has a public address, and "private" keeps its usual one on the switch. */
export type Location = "server" | "private" | Home;

const PUBLIC = "192.0.2";
const FIRST_ROUTER = 201;

const addUplink = (address: string): string =>
  `ip -4 addr flush dev wan; ip addr add ${address}/24 dev wan; ip route add default via ${PUBLIC}.254`;

const createHome = async (cluster: TestCluster, { isStrict, mtu = 1500 }: Home, index: number, port: string) => {
  const holder = await createNamespace(cluster);
  const router = { holder, enter: inNamespace(`/proc/${holder}/ns/net`) };
  const plug = `ip link add ${port} type veth peer name wan netns ${holder}; ip link set ${port} master br0 up`;
  await runAt(routerOf(cluster), "sh", "-ec", plug);
  const script = `ip link set lo up; ip link set wan mtu ${mtu} up; ${addUplink(`${PUBLIC}.${FIRST_ROUTER + index}`)}
    ip link add br0 up type bridge forward_delay 0 mcast_snooping 0; ip addr add 192.168.1.254/24 dev br0
    ip addr add ${gatewayOf(cluster.layout.nodes[0]!)[6]}/64 dev br0 nodad
    sysctl -qe net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=0 net.bridge.bridge-nf-call-ip6tables=0
    nft 'table ip home {
      chain out { type nat hook postrouting priority 100; oifname wan masquerade ${isStrict ? "fully-random" : ""}; }
      chain own { type filter hook input priority 0; iifname wan ct state != established drop; }
      chain pass {
        type filter hook forward priority 0
        iifname wan ct state != { established, related } drop
        tcp flags & syn != 0 tcp option maxseg size set ${mtu - 40}
      }
    }'
    ${isStrict ? "sysctl -q net.netfilter.nf_conntrack_udp_timeout_stream=30" : ""}`;
  await runAt(router, "sh", "-ec", script);
  return router;
};

/** Call it before the agents start. @param locations of each node. The same object is the same home */
export const placeHosts = async (cluster: TestCluster, locations: readonly Location[]): Promise<Host[]> => {
  await runAt(routerOf(cluster), "ip", "addr", "add", `${PUBLIC}.254/24`, "dev", "br0");
  const routers = new Map<Home, Awaited<ReturnType<typeof createHome>>>();
  const hosts: Host[] = [];
  for (const [i, location] of locations.entries()) {
    let host = hostOf(cluster, cluster.layout.nodes[i]!.name);
    if (location === "server") host = { ...host, ipv4: `${PUBLIC}.${i + 1}` };
    else if (location !== "private") {
      // The uplink takes the name of the port, so that `setLink` of a home's first node disconnects the home.
      const lanPort = `${host.port}h`;
      await runAt(
        routerOf(cluster),
        "sh",
        "-ec",
        `ip link set ${host.port} down; ip link set ${host.port} name ${lanPort}`,
      );
      const router = routers.get(location) ?? (await createHome(cluster, location, routers.size, host.port));
      routers.set(location, router);
      await runAt(routerOf(cluster), "ip", "link", "set", lanPort, "netns", `${router.holder}`);
      await runAt(router, "ip", "link", "set", lanPort, "master", "br0", "up");
      const ipv4 = `192.168.1.${10 + locations.slice(0, i).filter((other) => other === location).length}`;
      host = { ...host, ipv4, home: { ...router, site: location.site } };
    }
    await host.sh(
      `ip -4 addr flush dev eth0; ip addr add ${host.ipv4}/24 dev eth0; ip route add default via ${gatewayOf(host)[4]}`,
    );
    hosts.push(host);
  }
  return hosts;
};

/** Nodes in homes join with a tunnel. */
export const formOptionsOf = (hosts: readonly Host[]): FormOptions => ({
  nodes: hosts.map((host) => ({ ...host, joinFlags: host.home ? ["--tunnel", "--site", host.home.site] : [] })),
  // The members of etcd would be on the cluster's LAN, which these hosts have left.
  datastore: "embedded",
});

/** The router forgets its translations, as after a new connection to its provider. */
export const changePublicAddress = ({ home }: Host, last: number): Promise<string> =>
  runAt(home!, "sh", "-ec", addUplink(`${PUBLIC}.${last}`));
