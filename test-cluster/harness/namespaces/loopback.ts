// Serves the routes and the managers of a test cluster on the loopback addresses of this machine.
//
// HAProxy runs in the namespace of the switch, and inherits listening sockets that were opened outside of it. So the
// machine needs no link, route or firewall rule, and no packet for a node can leave it.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { networkInterfaces } from "node:os";
import { join } from "node:path";
import { closeFd } from "#base/linux/descriptors.ts";
import { errnoOf } from "#base/linux/errno.ts";
import { publishForwardedAddress } from "#base/node/manager-address.ts";
import { tcpListenerIn } from "#net/kernel/sockets.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import type { NodeLayout } from "#test-cluster/harness/namespaces/layout.ts";
import { joinCgroup } from "#test-cluster/harness/namespaces/system.ts";
import { gatewayOf, routerOf, runAt } from "#test-cluster/release/hosts/outside.ts";

export type LoopbackPorts = { readonly http: number; readonly https: number; readonly managers: number };

/** They leave 80, 443 and 2377 to a web server or a real node on this machine. */
export const USUAL_PORTS: LoopbackPorts = { http: 18080, https: 18443, managers: 12377 };

const IPV4_LOOPBACK = "127.0.0.1";
const IPV6_LOOPBACK = "::1";
const LAST_PORT = 65_535;
const FIRST_INHERITED_FD = 3;

/** `netnsPath` is null for this machine. */
type ListenAddress = { readonly netnsPath: string | null; readonly address: string };
type Listener = { readonly port: number; readonly fds: readonly number[] };
type Forward = { readonly listener: Listener; readonly nodes: readonly NodeLayout[]; readonly nodePort: number };

/** Browsers try ::1 first for names below `localhost`, so no other program may have the port there. */
const loopbackAddresses = (): ListenAddress[] => {
  const hasIpv6 = networkInterfaces().lo?.some(({ address }) => address === IPV6_LOOPBACK);
  const addresses = hasIpv6 ? [IPV4_LOOPBACK, IPV6_LOOPBACK] : [IPV4_LOOPBACK];
  return addresses.map((address) => ({ netnsPath: null, address }));
};

/** Nodes that are namespaces share this machine's files, so `tsctl` finds the forwarded address there too. */
const addressesInNodes = ({ kind, layout }: TestCluster): ListenAddress[] => {
  if (kind !== "namespaces") return [];
  return layout.nodes.map(({ netns }) => ({ netnsPath: `/run/netns/${netns}`, address: IPV4_LOOPBACK }));
};

/** Listens on the first port from `firstPort` on that is free at all addresses. */
const listen = (addresses: readonly ListenAddress[], firstPort: number): Listener => {
  for (let port = firstPort; ; port++) {
    const fds: number[] = [];
    try {
      for (const { netnsPath, address } of addresses) fds.push(tcpListenerIn(netnsPath, address, port));
      return { port, fds };
    } catch (error) {
      for (const fd of fds) closeFd(fd);
      if (errnoOf(error) !== "EADDRINUSE" || port === LAST_PORT) throw error;
    }
  }
};

/** Until a health check has noticed a lost node, a failed connection is repeated with the next one. */
const COMMON_CONFIG = `global
  maxconn 1000
  nbthread 1
defaults
  mode tcp
  balance roundrobin
  timeout connect 1s
  timeout client 24h
  timeout server 24h
  retries 3
  option redispatch 1
  default-server check inter 1s fall 2 rise 1 on-marked-down shutdown-sessions
`;

const configOf = (forwards: readonly Forward[], inherited: readonly number[]): string => {
  const lines = forwards.flatMap(({ listener, nodes, nodePort }) => [
    `listen port${nodePort}`,
    ...listener.fds.map((fd) => `  bind fd@${FIRST_INHERITED_FD + inherited.indexOf(fd)}`),
    ...nodes.map(({ name, ipv4 }) => `  server ${name} ${ipv4}:${nodePort}`),
  ]);
  return `${COMMON_CONFIG}${lines.join("\n")}\n`;
};

/** Hands the listening sockets over to HAProxy, and returns when it has started. */
const startHaproxy = async (cluster: TestCluster, forwards: readonly Forward[]): Promise<void> => {
  const { dir, cgroup } = cluster.layout;
  const configPath = join(dir, "loopback.cfg");
  const logPath = join(dir, "loopback.log");
  const inherited = forwards.flatMap(({ listener }) => listener.fds);
  writeFileSync(configPath, configOf(forwards, inherited));
  const log = openSync(logPath, "a");
  const command = routerOf(cluster).enter("/usr/sbin/haproxy", "-D", "-f", configPath);
  // The shell waits until it is in the cgroup, so that the daemon is in there too.
  const child = spawn("sh", ["-c", 'read go && exec "$@"', "start", ...command], {
    stdio: ["pipe", log, log, ...inherited],
    cwd: "/",
  });
  closeSync(log);
  for (const fd of inherited) closeFd(fd);
  joinCgroup(`${cgroup}/loopback`, child.pid!);
  child.stdin!.end("go\n");
  const [code] = await once(child, "exit");
  if (code !== 0) throw new Error(`failed to serve the cluster on loopback: ${readFileSync(logPath, "utf8")}`);
};

/**
 * Forwards three ports until the cluster is removed, and makes `tsctl` send tokens there.
 * @param nodes those that are connected to the switch directly
 */
export const serveOnLoopback = async (cluster: TestCluster, nodes: readonly NodeLayout[]): Promise<LoopbackPorts> => {
  await runAt(routerOf(cluster), "ip", "addr", "replace", `${gatewayOf(nodes[0]!)[4]}/24`, "dev", "br0");
  const addresses = loopbackAddresses();
  const http = listen(addresses, USUAL_PORTS.http);
  const https = listen(addresses, USUAL_PORTS.https);
  const managers = listen([...addresses, ...addressesInNodes(cluster)], USUAL_PORTS.managers);
  for (const { socket } of cluster.layout.nodes) publishForwardedAddress(socket, `${IPV4_LOOPBACK}:${managers.port}`);
  await startHaproxy(cluster, [
    { listener: http, nodes, nodePort: 80 },
    { listener: https, nodes, nodePort: 443 },
    // A worker may be promoted later. Until then, it fails the health check.
    { listener: managers, nodes, nodePort: 2377 },
  ]);
  return { http: http.port, https: https.port, managers: managers.port };
};
