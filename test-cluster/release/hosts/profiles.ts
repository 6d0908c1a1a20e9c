// Host profiles: what real hosts have, and a new node of the test cluster lacks.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { ROOT, setAgentEnvironment } from "#test-cluster/harness/namespaces/cluster.ts";
import { type Host, installPackages } from "#test-cluster/release/hosts/host.ts";
import {
  BACK_END_LINK,
  behindRouter,
  createLinkedMachine,
  gatewayOf,
  INTERNET,
  type Peer,
  type Place,
  SERVER_PORT,
  serverCommand,
} from "#test-cluster/release/hosts/outside.ts";
import {
  HOST_PACKAGES,
  installNetworkd,
  installNetworkManager,
  restartNetworkd,
  restartNetworkManager,
  startDockerd,
  startFirewalld,
  startUfw,
} from "#test-cluster/release/hosts/programs.ts";

/** A container of another runtime on the host. Its server is published on `port`. */
export type ForeignContainer = Place & { readonly server: string; readonly port: number };

/** What a profile adds to the grid. */
export type Additions = { readonly peers?: readonly Peer[]; readonly containers?: readonly ForeignContainer[] };

export type Profile = {
  readonly name: string;
  /** The host boots with these, so it must be a virtual machine. */
  readonly kernelParameters?: string;
  /** Runs before the agent starts. */
  readonly prepare?: (host: Host) => Promise<Additions> | Promise<void>;
  /** Runs when the services run. */
  readonly finish?: (host: Host) => Promise<Additions> | Promise<void>;
  /** Makes the firewall or network manager apply its configuration again. */
  readonly reload?: (host: Host) => Promise<unknown>;
  /** Nothing is translated between the reload and its repair (docs/guides/firewalls.md). */
  readonly reloadStopsNat?: true;
  /** Containers are cut off until `tswarm-firewall add` has run. */
  readonly blocksContainers?: true;
  /** Of the host's own ports, only `SERVER_PORT` is allowed. */
  readonly filtersInput?: true;
  readonly lacksIpv6?: true;
  readonly hasProxy?: true;
  /** Runs after all other tests, so it may change the cluster. */
  readonly lastTest?: { readonly title: string; readonly run: (hosts: readonly Host[]) => Promise<void> };
};

export const has = (profiles: readonly Profile[], property: keyof Profile): boolean =>
  profiles.some((profile) => profile[property] !== undefined);

export const ufw: Profile = {
  name: "ufw",
  blocksContainers: true,
  filtersInput: true,
  async prepare(host) {
    await startUfw(host);
    await host.sh(`ufw allow ${SERVER_PORT}`);
  },
  reload: (host) => host.sh("ufw reload"),
};

export const firewalld: Profile = {
  name: "firewalld",
  blocksContainers: true,
  filtersInput: true,
  async prepare(host) {
    await installPackages(host, HOST_PACKAGES.firewalld);
    const ports = ["tcp", "udp"].map((protocol) => `<port port="${SERVER_PORT}" protocol="${protocol}"/>`).join("");
    await host.sh(`mkdir -p /etc/firewalld/zones
      sed 's|</zone>|${ports}&|' /usr/lib/firewalld/zones/public.xml >/etc/firewalld/zones/public.xml`);
    await startFirewalld(host);
  },
  reload: (host) => host.sh("firewall-cmd --reload"),
};

const DOCKER_PORT = 9100;

const RUN_CONTAINER = `
export DOCKER_HOST=unix:///run/docker.sock DOCKER_CONFIG=/run/docker-client
tar -c -C /bin busybox | /usr/bin/docker import - busybox >&2
/usr/bin/docker run -d --name own -p ${DOCKER_PORT}:${SERVER_PORT} -p ${DOCKER_PORT}:${SERVER_PORT}/udp busybox /busybox sleep 86400 >&2
/usr/bin/docker inspect -f '{{.State.Pid}}' own`;

/** Starts dockerd with one container, which outlives a restart of dockerd. */
const startDockerWithContainer = async (host: Host): Promise<Additions> => {
  await host.sh(`mkdir -p /etc/docker; echo '{"live-restore": true}' >/etc/docker/daemon.json`);
  await startDockerd(host);
  const enter = ["nsenter", `--net=/proc/${Number(await host.sh(RUN_CONTAINER))}/ns/net`];
  host.start([...enter, ...serverCommand("docker", SERVER_PORT)], "docker-container.log");
  const name = "Docker's container";
  return { containers: [{ name, server: "docker", port: DOCKER_PORT, enter: (...command) => [...enter, ...command] }] };
};

const restartDockerd = async (host: Host): Promise<void> => {
  await host.sh('kill "$(cat /run/docker.pid)"');
  await eventually("dockerd has ended", 15_000, () => host.sh("test ! -e /run/docker.pid"));
  await startDockerd(host);
};

export const docker: Profile = {
  name: "dockerd",
  blocksContainers: true,
  prepare: startDockerWithContainer,
  reload: restartDockerd,
};

/** dockerd finds forwarding enabled, and sets no policy. */
export const dockerLater: Profile = { name: "dockerd that starts after the agent", finish: startDockerWithContainer };

/** Rules that an administrator has written. `end` denies the rest. */
const ownRules = (name: string, variant: "legacy" | "nft", end: string): Profile => {
  const forBothFamilies = (host: Host, script: string): Promise<string> =>
    host.sh(`for pair in iptables-${variant},icmp ip6tables-${variant},ipv6-icmp; do
      iptables=\${pair%,*} icmp=\${pair#*,}
      ${script}
    done`);
  const rules = `$iptables -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT
    $iptables -A INPUT -i lo -j ACCEPT
    $iptables -A INPUT -p $icmp -j ACCEPT
    for protocol in tcp udp; do $iptables -A INPUT -p $protocol --dport ${SERVER_PORT} -j ACCEPT; done
    for chain in INPUT FORWARD; do $iptables ${end}; done`;
  return {
    name,
    blocksContainers: true,
    filtersInput: true,
    prepare: async (host) => void (await forBothFamilies(host, rules)),
    reload: (host) => forBothFamilies(host, "$iptables-save >/run/rules; $iptables-restore </run/rules"),
  };
};

export const legacyDrop: Profile = ownRules("iptables-legacy with policy drop", "legacy", "-P $chain DROP");
export const lastRuleRejects: Profile = ownRules("a last rule that rejects", "nft", "-A $chain -j REJECT");

// Like Debian's /etc/nftables.conf, this accepts everything, and removes the tables of all other programs.
const loadNftables = (more = ""): string => `nft -f - <<END
flush ruleset
table inet filter {
  chain input { type filter hook input priority filter; }
  chain forward { type filter hook forward priority filter; }
}
${more}
END`;

export const reloadTableOfManual = (): string =>
  /^ {4}table inet tswarm-reload .*?^ {4}}$/ms.exec(readFileSync(join(ROOT, "docs/guides/firewalls.md"), "utf8"))![0];

export const nftables: Profile = {
  name: "nftables.conf that flushes the ruleset",
  reloadStopsNat: true,
  prepare: async (host) => void (await host.sh(loadNftables())),
  reload: (host) => host.sh(loadNftables()),
};

const nftablesOfManual: Profile = {
  name: "nftables.conf that has the table tswarm-reload",
  prepare: async (host) => void (await host.sh(loadNftables(reloadTableOfManual()))),
  reload: (host) => host.sh(loadNftables(reloadTableOfManual())),
};

const TAILNET = { node: "100.101.1.1", peer: "100.101.1.2" };

// Debian has no package of Tailscale. Its link has a single address, and the routes to peers are in table 52.
const TAILSCALE = `
ip link set tailscale0 mtu 1280
ip addr flush dev tailscale0 scope global
ip addr add ${TAILNET.node}/32 dev tailscale0
ip route add ${TAILNET.peer} dev tailscale0 table 52
ip rule add priority 5210 fwmark 0x80000/0xff0000 lookup main
ip rule add priority 5230 fwmark 0x80000/0xff0000 lookup default
ip rule add priority 5250 fwmark 0x80000/0xff0000 unreachable
ip rule add priority 5270 lookup 52
iptables-restore --noflush <<END
*filter
:ts-input -
:ts-forward -
-I INPUT -j ts-input
-I FORWARD -j ts-forward
-A ts-input -s ${TAILNET.node} -i lo -j ACCEPT
-A ts-input -s 100.115.92.0/23 ! -i tailscale0 -j RETURN
-A ts-input -s 100.64.0.0/10 ! -i tailscale0 -j DROP
-A ts-input -i tailscale0 -j ACCEPT
-A ts-forward -i tailscale0 -j MARK --set-xmark 0x40000/0xff0000
-A ts-forward -m mark --mark 0x40000/0xff0000 -j ACCEPT
-A ts-forward -s 100.64.0.0/10 -o tailscale0 -j DROP
-A ts-forward -o tailscale0 -j ACCEPT
COMMIT
*nat
:ts-postrouting -
-I POSTROUTING -j ts-postrouting
-A ts-postrouting -m mark --mark 0x40000/0xff0000 -j MASQUERADE
COMMIT
END`;

export const tailscale: Profile = {
  name: "Tailscale's rules",
  async prepare(host) {
    const machine = { name: "VPN peer", addresses: { 4: TAILNET.peer }, node: { 4: TAILNET.node } };
    const peer = await createLinkedMachine(host, "tailscale0", machine, "ip link set eth0 mtu 1280");
    await host.sh(TAILSCALE);
    return { peers: [{ ...peer, isMasqueraded: true }] };
  },
};

export const ipv6Off: Profile = {
  name: "IPv6 off by sysctl",
  lacksIpv6: true,
  async prepare(host) {
    await host.sh("sysctl -q net.ipv6.conf.all.disable_ipv6=1 net.ipv6.conf.default.disable_ipv6=1");
  },
};

export const ipv6OffAtBoot: Profile = {
  name: "IPv6 off at boot",
  lacksIpv6: true,
  kernelParameters: "ipv6.disable=1",
  prepare: async (host) => void (await host.sh("test ! -e /proc/sys/net/ipv6")),
};

/** A second provider. Only packets from the host's address on its link are routed there. */
export const severalLinks: Profile = {
  name: "several links with routing rules",
  async prepare(host) {
    const node = { 4: "192.0.2.1", 6: "2001:db8:2::1" };
    const gateway = { 4: "192.0.2.2", 6: "2001:db8:2::2" };
    const client = { 4: "198.51.100.77", 6: "2001:db8:77::77" };
    const machine = { name: "client of the second uplink", addresses: gateway, node };
    const script = `ip link set lo up; ip addr add ${client[4]} dev lo; ip addr add ${client[6]} dev lo`;
    const peer = await createLinkedMachine(host, "eth2", machine, script);
    for (const family of [4, 6] as const)
      await host.sh(`ip -${family} route add default via ${gateway[family]} table 100
        ip -${family} rule add priority 1000 from ${node[family]} lookup 100`);
    return { peers: [{ ...peer, addresses: client, needsSource: true }] };
  },
};

/** No route of the host tells that these addresses are in use. */
export const privateNetwork: Profile = {
  name: "private networks behind the default route",
  prepare: async (host) => ({
    peers: [
      await behindRouter(host, "office machine", { 4: "10.0.5.9" }),
      await behindRouter(host, "machine behind the provider's NAT", { 4: "100.64.32.1" }),
    ],
  }),
};

/** The proxy is the router's server, which refuses everything. */
export const proxy: Profile = {
  name: "proxy variables",
  hasProxy: true,
  async prepare(host) {
    const lower = ["http_proxy", "https_proxy", "all_proxy", "grpc_proxy"];
    const inBothCases = (name: string, value: string): string[] => [
      `${name}=${value}`,
      `${name.toUpperCase()}=${value}`,
    ];
    setAgentEnvironment(host, [
      ...lower.flatMap((name) => inBothCases(name, `http://${INTERNET[4]}:${SERVER_PORT}`)),
      ...inBothCases("no_proxy", "localhost,127.0.0.1"),
    ]);
  },
};

/** Leaves the links to a network manager, and installs the files that tswarm's package has for it. */
const handOverLinks = (host: Host): Promise<string> =>
  host.sh(
    `for link in eth0 eth1; do ip addr flush dev $link scope global; done
    ip -6 route flush proto boot
    cp -r "$1" /usr`,
    join(ROOT, "deploy/debian/usr/lib"),
  );

export const networkd: Profile = {
  name: "systemd-networkd for all links",
  async prepare(host) {
    const gateway = gatewayOf(host);
    await installNetworkd(host);
    await handOverLinks(host);
    await host.sh(`set -f; mkdir -p /etc/systemd/network; cd /etc/systemd/network
      printf '%s\\n' [Match] Name=eth0 [Network] Address=${host.ipv4}/24 Address=${host.ipv6}/64 Gateway=${gateway[4]} Gateway=${gateway[6]} IPv6AcceptRA=no >10-eth0.network
      printf '%s\\n' [Match] Name=eth1 [Network] Address=${BACK_END_LINK[4]}/24 Address=${BACK_END_LINK[6]}/64 >10-eth1.network
      printf '%s\\n' [Match] 'Name=!lo' [Network] DHCP=yes >99-all.network`);
    await restartNetworkd(host);
  },
  reload: restartNetworkd,
};

/** Without udev's rules, NetworkManager also manages veths, and runs DHCP on them. */
export const networkManager: Profile = {
  name: "NetworkManager for all links",
  async prepare(host) {
    const gateway = gatewayOf(host);
    await installNetworkManager(host);
    await handOverLinks(host);
    await host.sh(`set -f; printf '%s\\n' [main] plugins=keyfile dns=none hostname-mode=none auth-polkit=root-only >/etc/NetworkManager/NetworkManager.conf
      umask 077; cd /etc/NetworkManager/system-connections
      connection() {
        printf '%s\\n' [connection] id=$1 type=ethernet interface-name=$1 [ipv4] method=manual address1=$2 [ipv6] method=manual address1=$3 >$1.nmconnection
      }
      connection eth0 ${host.ipv4}/24,${gateway[4]} ${host.ipv6}/64,${gateway[6]}
      connection eth1 ${BACK_END_LINK[4]}/24 ${BACK_END_LINK[6]}/64`);
    await restartNetworkManager(host);
  },
  reload: restartNetworkManager,
};

/** The profiles that hosts of namespaces can have. */
export const PROFILES: readonly Profile[] = [
  ufw,
  firewalld,
  docker,
  dockerLater,
  legacyDrop,
  lastRuleRejects,
  nftables,
  nftablesOfManual,
  tailscale,
  ipv6Off,
  severalLinks,
  privateNetwork,
  proxy,
  networkd,
  networkManager,
];
