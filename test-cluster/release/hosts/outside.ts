// The machines around a test cluster. Each is a network namespace that ends with the cluster, and none has a way out.
//
//   internet, DNS ── router ──┬── eth0  node  eth1 ── back-end machine
//                 neighbour ──┘
//
// Each node has its own neighbour and back-end machine, and both use it as their default gateway.
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { ROOT, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { joinCgroup } from "#test-cluster/harness/namespaces/system.ts";
import type { Host } from "#test-cluster/release/hosts/host.ts";

export type Addresses = { readonly 4: string; readonly 6?: string };

/** A place from which probes are sent. `enter` is the command line that runs a program there. */
export type Place = { readonly name: string; readonly enter: (...command: string[]) => string[] };

/** An outside machine that exchanges traffic with a node. */
export type Peer = Place & {
  /** The name with which its server answers. */
  readonly server: string;
  readonly addresses: Addresses;
  /** The addresses at which it reaches the node. */
  readonly node: Addresses;
  /** The node reaches it only from the addresses `node`, so containers don't. */
  readonly needsSource?: true;
  /** The host's own rules translate its address when they forward its packets. */
  readonly isMasqueraded?: true;
  /** It can't connect to the node. */
  readonly isBeyondNat?: true;
};

/** The port of all servers. Firewalls of hosts allow it. */
export const SERVER_PORT = 9000;
/** Hosts listen on this port too, but their firewalls don't allow it. */
export const DENIED_PORT = 9001;
export const INTERNET = { 4: "198.51.100.9", 6: "2001:db8:9::9" } as const;
/** The DNS server resolves this name to `INTERNET`. */
export const OUTSIDE_NAME = "outside.test";
export const ROUTER = "router";

/** Runs a script of this folder. Without the cache, removing its types would take most of the time. */
export const scriptCommand = (file: string): string[] => [
  "env",
  `NODE_COMPILE_CACHE=${join(ROOT, "build/compile-cache")}`,
  process.execPath,
  join(import.meta.dirname, file),
];

export const serverCommand = (name: string, ...ports: number[]): string[] => [
  ...scriptCommand("server.ts"),
  name,
  ...ports.map(String),
];

export const runAt = async ({ enter }: Pick<Place, "enter">, ...command: string[]): Promise<string> => {
  const [program, ...args] = enter(...command);
  return (await promisify(execFile)(program!, args)).stdout;
};

export const inNamespace =
  (path: string): Place["enter"] =>
  (...command) => ["nsenter", `--net=${path}`, ...command];

/** Starts a program that ends with the cluster. Its output goes to NAME.log in the cluster's folder. */
const startOutside = ({ layout }: TestCluster, name: string, [program, ...args]: readonly string[]): void => {
  const log = openSync(join(layout.dir, `${name}.log`), "a");
  const child = spawn(program!, args, { stdio: ["ignore", log, log] });
  closeSync(log);
  joinCgroup(`${layout.cgroup}/outside`, child.pid!);
  child.unref();
};

export const routerOf = ({ layout }: TestCluster): Pick<Place, "enter"> => ({
  enter: inNamespace(`/run/netns/${layout.switchNetns}`),
});

const lanAddresses = ({ ipv4, ipv6 }: Pick<Host, "ipv4" | "ipv6">, last: number): Required<Addresses> => ({
  4: ipv4.replace(/\d+$/, String(last)),
  6: ipv6.replace(/\w+$/, String(last)),
});

const ROUTER_NUMBER = 254;
const FIRST_NEIGHBOUR = 100;

export const gatewayOf = (host: Pick<Host, "ipv4" | "ipv6">): Required<Addresses> => lanAddresses(host, ROUTER_NUMBER);

/** Turns the switch into the router. Addresses behind it are its own, which a node can't tell. */
export const createRouter = async (cluster: TestCluster): Promise<void> => {
  const lan = gatewayOf(cluster.layout.nodes[0]!);
  const script = `ip link set lo up
    ip addr add ${lan[4]}/24 dev br0; ip addr add ${lan[6]}/64 dev br0 nodad
    ip addr add ${INTERNET[4]} dev lo; ip addr add ${INTERNET[6]} dev lo`;
  await runAt(routerOf(cluster), "sh", "-ec", script);
};

/** Starts the router's servers, when it has all its addresses. */
export const startRouter = (cluster: TestCluster): void => {
  const { enter } = routerOf(cluster);
  startOutside(cluster, ROUTER, enter(...serverCommand(ROUTER, SERVER_PORT)));
  const alone = ["--keep-in-foreground", "--conf-file=/dev/null", "--pid-file=", "--no-resolv", "--no-hosts"];
  const record = `--host-record=${OUTSIDE_NAME},${INTERNET[4]},${INTERNET[6]}`;
  startOutside(
    cluster,
    "dns",
    enter("dnsmasq", ...alone, "--log-facility=-", `--listen-address=${INTERNET[4]}`, record),
  );
};

/** Returns a peer that the host reaches by its default route. */
export const behindRouter = async (host: Host, name: string, addresses: Addresses): Promise<Peer> => {
  const router = routerOf(host.cluster);
  for (const address of Object.values(addresses)) await runAt(router, "ip", "addr", "replace", address, "dev", "lo");
  const peer = { ...router, name, server: ROUTER, addresses, node: { 4: host.ipv4, 6: host.ipv6 } };
  return host.home ? { ...peer, addresses: { 4: addresses[4] }, isBeyondNat: true } : peer;
};

/** Gives the host its default routes and its DNS server, and the settings of a new Debian. */
export const connectToRouter = async (host: Host, hasIpv6: boolean): Promise<void> => {
  const router = gatewayOf(host);
  await host.sh(`sysctl -q net.ipv4.ip_forward=0 net.ipv4.conf.all.rp_filter=2
    ip route replace default via ${router[4]}
    ${hasIpv6 ? `ip route add default via ${router[6]}` : ""}
    rm -f /etc/resolv.conf; echo nameserver ${INTERNET[4]} >/etc/resolv.conf`);
};

/** Creates a network namespace, and returns the process that holds it. */
export const createNamespace = async ({ layout }: TestCluster): Promise<number> => {
  const holder = spawn("unshare", ["--net", "sh", "-c", "echo; exec sleep infinity"], {
    stdio: ["ignore", "pipe", "ignore"],
  });
  joinCgroup(`${layout.cgroup}/outside`, holder.pid!);
  await once(holder.stdout, "data");
  holder.stdout.destroy();
  holder.unref();
  return holder.pid!;
};

const addAddresses = (link: string, addresses: Addresses): string =>
  `ip link set ${link} up; ip addr add ${addresses[4]}/24 dev ${link}
  ${addresses[6] === undefined ? "" : `ip addr add ${addresses[6]}/64 dev ${link} nodad`}`;

type Machine = Pick<Peer, "name" | "addresses" | "node">;

/** Configures the link eth0 of a new machine, runs `script` there, and starts its server. */
const startMachine = async (host: Host, holder: number, machine: Machine, script: string): Promise<Peer> => {
  const peer = { ...machine, server: machine.name.replaceAll(" ", "-"), enter: inNamespace(`/proc/${holder}/ns/net`) };
  const routes = Object.values(machine.node).map((gateway) => `ip route add default via ${gateway}`);
  await runAt(peer, "sh", "-ec", [addAddresses("eth0", machine.addresses), ...routes, script].join("\n"));
  startOutside(host.cluster, `${host.name}-${peer.server}`, peer.enter(...serverCommand(peer.server, SERVER_PORT)));
  return peer;
};

/** Creates a machine on the host's LAN. Its loopback link is down, so it sends even packets for 127.0.0.1 to the host. */
export const createNeighbour = async (host: Host): Promise<Peer> => {
  const holder = await createNamespace(host.cluster);
  const port = `${host.port}n`;
  const plug = `ip link add ${port} type veth peer name eth0 netns ${holder}; ip link set ${port} master br0 up`;
  await runAt(host.home ?? routerOf(host.cluster), "sh", "-ec", plug);
  const addresses = lanAddresses(host, FIRST_NEIGHBOUR + Number(host.ipv4.split(".")[3]));
  const machine = { name: "neighbour", addresses, node: { 4: host.ipv4, 6: host.ipv6 } };
  return startMachine(host, holder, machine, "sysctl -q net.ipv4.conf.eth0.route_localnet=1");
};

/**
 * Creates a machine at the other end of a new link of the host. A virtual machine has only the link eth1 for this.
 * @param script runs on the new machine before its server starts
 */
export const createLinkedMachine = async (host: Host, link: string, machine: Machine, script = ""): Promise<Peer> => {
  const holder = await createNamespace(host.cluster);
  if (host.cluster.kind === "namespaces") await host.sh(`ip link add ${link} type veth peer name eth0 netns ${holder}`);
  else
    await runAt(routerOf(host.cluster), "ip", "link", "set", `${host.port}b`, "netns", String(holder), "name", "eth0");
  await host.sh(addAddresses(link, machine.node));
  return startMachine(host, holder, machine, script);
};

/** The addresses of eth1. They are the same on all nodes, so that a port in mode ingress can name them. */
export const BACK_END_LINK = { 4: "203.0.113.1", 6: "2001:db8:1::1" } as const;

export const createBackEnd = (host: Host, hasIpv6: boolean): Promise<Peer> =>
  createLinkedMachine(host, "eth1", {
    name: "back-end machine",
    addresses: { 4: "203.0.113.2", 6: "2001:db8:1::2" },
    node: hasIpv6 ? BACK_END_LINK : { 4: BACK_END_LINK[4] },
  });
