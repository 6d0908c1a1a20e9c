// The site on which situations from public bug reports are tried. It needs no agent: two hosts run reconcilers, which
// repair what the kernel reports as changed.
//
//   internet ── router ─┬─ node:  containers "bridged" and "neighbour" (bridge), "near" (ingress), "client" (overlay)
//                       └─ other: containers "far" (ingress), "peer" (overlay, behind a virtual IP)
//
// Every place has a server that tells the client's address. Over TCP it then echoes.

import { execFileSync } from "node:child_process";
import { createSocket, type Socket as UdpSocket } from "node:dgram";
import { EventEmitter, once } from "node:events";
import { globSync } from "node:fs";
import { createServer, Socket } from "node:net";
import { expect } from "chai";
import { netnsPathOf } from "#net/exec/kernel.ts";
import type { Reconciler } from "#net/exec/reconciler.ts";
import { PatientReconciler } from "#net/exec/testing/patient-reconciler.ts";
import { type ScratchHost, scratchHost } from "#net/exec/testing/scratch-host.ts";
import { releasePort, takePort } from "#net/kernel/listeners.ts";
import { tcpListenerIn, tcpSocketIn, udpSocketIn } from "#net/kernel/sockets.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import type { HostNetworks, MeshMember, PublishedPort } from "#net/model/host-networks.ts";
import { deriveMac } from "#net/model/mac.ts";
import {
  attach,
  bridgeNetwork,
  container,
  overlayNetwork,
  remote,
  virtualService,
} from "#net/plan/testing/testdata.ts";

export const [NODE, OTHER, ROUTER] = ["192.0.2.1", "192.0.2.2", "192.0.2.254"];
export const [NODE6, INTERNET, INTERNET6] = ["2001:db8::1", "198.51.100.9", "2001:db8:1::9"];
export const [IN_VPN, VPN_GATEWAY] = ["10.8.0.2", "10.8.0.1"];
export const [BRIDGED, VIRTUAL_IP] = ["172.20.1.2", "10.2.0.100"];
export const SERVER_PORT = 8000;
/** The published ports, by their backends. */
export const PORTS = { bridged: 7001, near: 7002, far: 7003 } as const;

const TIMEOUT_MS = 15_000;
const REPEAT_MS = 200;
/** Many packets of the full size. */
const BULK = "x".repeat(50_000);

export type Place = { readonly path: string };
export type Connection = {
  /** The client's address as the server sees it. */
  readonly source: string;
  /** Resolves when the text has come back. */
  echo(text: string): Promise<void>;
};

const bridge = bridgeNetwork(1);
const ingress = overlayNetwork(1);
const app = { ...overlayNetwork(2), services: [virtualService(overlayNetwork(2), "peer", 100, [3])] };
const memberAt = (vtep: string): MeshMember => {
  const n = vtep === NODE ? 201 : 202;
  return { ipv4: `10.1.0.${n}`, ipv6: `fd00:1::${n}`, mac: deriveMac(vtep), vtep };
};
const publish = (port: number, ipv4: string, ipv6: string): PublishedPort[] =>
  (["tcp", "udp"] as const).map((protocol) => ({
    protocol,
    port,
    hostIp: "",
    target: SERVER_PORT,
    backends: [{ ipv4, ipv6 }],
  }));
const IN_MESH = [...publish(PORTS.near, "10.1.0.2", "fd00:1::2"), ...publish(PORTS.far, "10.1.0.3", "fd00:1::3")];

export const ON_NODE: HostNetworks = {
  node: { vtep: NODE, dataPathPort: 4789, managers: [] },
  networks: [bridge, { ...ingress, mesh: { self: memberAt(NODE), others: [memberAt(OTHER)] } }, app],
  containers: [
    container("bridged", attach(bridge, 2)),
    container("neighbour", attach(bridge, 3)),
    container("near", attach(ingress, 2)),
    container("client", attach(app, 2)),
  ],
  remotes: [remote(ingress, 3, OTHER), remote(app, 3, OTHER)],
  published: [...publish(PORTS.bridged, BRIDGED, ""), ...IN_MESH],
};
const ON_OTHER: HostNetworks = {
  node: { vtep: OTHER, dataPathPort: 4789, managers: [] },
  networks: [{ ...ingress, mesh: { self: memberAt(OTHER), others: [memberAt(NODE)] } }, app],
  containers: [container("far", attach(ingress, 3)), container("peer", attach(app, 3))],
  remotes: [remote(ingress, 2, NODE), remote(app, 2, NODE)],
  published: IN_MESH,
};

/** Runs a shell script that ends at its first error, and returns its stdout. */
export const sh = ({ path }: Place, script: string): string =>
  execFileSync("nsenter", [`--net=${path}`, "sh", "-ec", script], { encoding: "utf8", stdio: "pipe" });

const anyAddress = (like: string): string => (like.includes(":") ? "::" : "0.0.0.0");

/** Resolves with what `socket` receives until `isComplete`. */
const receive = (socket: Socket, isComplete: (text: string) => boolean): Promise<string> =>
  new Promise((resolve, reject) => {
    let text = "";
    const timer = setTimeout(() => socket.destroy(new Error("timeout")), TIMEOUT_MS);
    const end = (): void => {
      clearTimeout(timer);
      socket.off("data", read).off("close", end);
      if (isComplete(text)) resolve(text);
      else reject(socket.errored ?? new Error("closed"));
    };
    const read = (data: Buffer): void => {
      text += data;
      if (isComplete(text)) end();
    };
    socket.on("data", read).on("close", end);
    if (socket.destroyed) end();
  });

/** Waits for all checks, and returns a line for each that has failed. */
export const failuresOf = async (checks: Readonly<Record<string, Promise<unknown>>>): Promise<string[]> => {
  const lines = Object.entries(checks).map(([name, check]) =>
    check.then(
      () => [],
      (error: Error) => [`${name}: ${error.message}`],
    ),
  );
  return (await Promise.all(lines)).flat();
};

/** See the top of this file. Call `remove` when done. */
export class Site {
  readonly #cleanUps: (() => void)[] = [];
  readonly #events = new EventEmitter();
  readonly #hosts = [scratchHost(), scratchHost()] as const;
  readonly #reconcilers = new Map<ScratchHost, { readonly reconciler: Reconciler; desired: HostNetworks }>();
  readonly node = this.#hosts[0].netns;
  readonly other = this.#hosts[1].netns;
  readonly router = this.addMachine();
  readonly internet = this.addMachine();

  constructor() {
    const { router, internet, node, other } = this;
    for (const netns of [router, internet, node, other])
      sh(netns, "sysctl -qw net.ipv4.ip_forward=0 net.ipv6.conf.default.accept_dad=0; ip link set lo up");
    sh(
      router,
      `sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1 net.bridge.bridge-nf-call-iptables=0
      ip link add name lan up type bridge mcast_snooping 0
      ip addr add ${ROUTER}/24 dev lan; ip addr add 2001:db8::fe/64 dev lan
      ip link add name wan up type veth peer name eth0 netns ${internet.name}
      ip addr add 198.51.100.1/24 dev wan; ip addr add 2001:db8:1::1/64 dev wan`,
    );
    sh(
      internet,
      `ip link set eth0 up; ip addr add ${INTERNET}/24 dev eth0; ip addr add ${INTERNET6}/64 dev eth0
      ip route add default via 198.51.100.1; ip route add default via 2001:db8:1::1`,
    );
    this.plugIn(node, 1);
    this.plugIn(other, 2);
    for (const place of [internet, node]) this.serve(place);
  }

  addMachine(): ScratchNetns {
    const netns = scratchNetns();
    this.#cleanUps.push(netns.remove);
    return netns;
  }

  /** Gives a machine the link eth0 to the router's port `lan<n>`, and the addresses with the number `n`. */
  plugIn(netns: ScratchNetns, n: number): void {
    sh(this.router, `ip link add name lan${n} up master lan type veth peer name eth0 netns ${netns.name}`);
    this.configure(netns, "eth0", n);
  }

  configure(netns: ScratchNetns, link: string, n: number): void {
    sh(
      netns,
      `ip link set ${link} up; ip addr add 192.0.2.${n}/24 dev ${link}; ip addr add 2001:db8::${n}/64 dev ${link} nodad
      ip route add default via ${ROUTER}; ip route add default via 2001:db8::fe`,
    );
  }

  /**
   * Gives the node the link vpn0 to the router, without routes. It stands for a tunnel, which not every kernel has. Like
   * a VPN's server, the router accepts only the VPN's addresses from it.
   */
  addVpn(mtuBytes = 1420): void {
    sh(
      this.router,
      `ip link add name vpn up mtu ${mtuBytes} type veth peer name vpn0 mtu ${mtuBytes} netns ${this.node.name}
      ip addr add ${VPN_GATEWAY}/24 dev vpn; iptables -t raw -A PREROUTING -i vpn ! -s 10.8.0.0/24 -j DROP`,
    );
    sh(this.node, `ip link set vpn0 up; ip addr add ${IN_VPN}/24 dev vpn0`);
  }

  /** Starts the networks and containers of both hosts. */
  start(onNode: HostNetworks = ON_NODE): void {
    for (const [host, desired] of [
      [this.#hosts[0], onNode],
      [this.#hosts[1], ON_OTHER],
    ] as const) {
      const onDisturbed = (namespaces: readonly string[]): void => {
        const running = this.#reconcilers.get(host);
        running?.reconciler.repair(running.desired, new Set(namespaces));
        if (host.netns === this.node) this.#events.emit("repair");
      };
      const reconciler = new PatientReconciler(host.place, { onDisturbed });
      this.#reconcilers.set(host, { reconciler, desired });
      for (const port of desired.published) {
        const fd = takePort(host.netns.path, port)!;
        this.#cleanUps.push(() => releasePort(fd));
      }
      expect(reconciler.apply(desired).errors).to.deep.equal([]);
      for (const { taskId } of desired.containers) this.serve(this.container(taskId));
    }
  }

  /** Changes the node's desired state. */
  apply(desired: HostNetworks): void {
    const running = this.#reconcilers.get(this.#hosts[0])!;
    running.desired = desired;
    expect(running.reconciler.apply(desired).errors).to.deep.equal([]);
  }

  /** Resolves when the node has reacted to a change by others. */
  async nextRepair(): Promise<void> {
    await once(this.#events, "repair", { signal: AbortSignal.timeout(TIMEOUT_MS) });
  }

  /** What agents do once a minute. */
  repairAll(): void {
    for (const { reconciler, desired } of this.#reconcilers.values())
      expect(reconciler.repair(desired).errors).to.deep.equal([]);
  }

  container(name: string): Place {
    const host = this.#hosts[ON_OTHER.containers.some(({ taskId }) => taskId === name) ? 1 : 0];
    return { path: netnsPathOf(host.place.runDir, `c-${name}`) };
  }

  /** The namespaces of both hosts' containers and overlays. */
  innerNamespaces(): Place[] {
    return this.#hosts.flatMap(({ place }) => globSync(netnsPathOf(place.runDir, "*"))).map((path) => ({ path }));
  }

  serve(place: Place, port = SERVER_PORT, addresses = ["0.0.0.0", "::"]): void {
    for (const address of addresses) this.#serveOn(place, address, port);
  }

  #serveOn({ path }: Place, address: string, port: number): void {
    const tcp = createServer((socket) => {
      this.#cleanUps.push(() => socket.destroy());
      socket.on("error", () => {}).write(`${socket.remoteAddress}\n`);
      socket.pipe(socket);
    }).listen({ fd: tcpListenerIn(path, address, port) });
    this.#cleanUps.push(() => tcp.close());
    const udp = this.#udpSocket(path, address, port);
    udp.on("message", (_, from) => udp.send(from.address, from.port, from.address));
  }

  async connect({ path }: Place, address: string, port = SERVER_PORT): Promise<Connection> {
    const socket = new Socket({ fd: tcpSocketIn(path, anyAddress(address)) }).on("error", () => {});
    this.#cleanUps.push(() => socket.destroy());
    const greeting = await receive(socket.connect({ host: address, port }), (text) => text.endsWith("\n"));
    return {
      source: greeting.trim(),
      async echo(text) {
        socket.write(text);
        await receive(socket, (received) => received === text);
      },
    };
  }

  /** Opens a UDP flow. The function sends on it until an answer comes, and resolves with the address that the server saw. */
  flow({ path }: Place, address: string, port = SERVER_PORT): () => Promise<string> {
    const socket = this.#udpSocket(path, anyAddress(address), 0);
    return async () => {
      const { promise, resolve, reject } = Promise.withResolvers<string>();
      socket.removeAllListeners("message").on("message", (data, from) => {
        if (from.address === address && from.port === port) resolve(String(data));
        else reject(new Error(`answer from ${from.address} port ${from.port}`));
      });
      const send = (): void => socket.send("?", port, address, () => {});
      const timers = [setInterval(send, REPEAT_MS), setTimeout(() => reject(new Error("timeout")), TIMEOUT_MS)];
      this.#cleanUps.push(() => timers.forEach(clearTimeout));
      send();
      return promise.finally(() => timers.forEach(clearTimeout));
    };
  }

  /** Sends a datagram, and bulk data over TCP. `source`: the client's address that the server must see. */
  async check(from: Place, address: string, port = SERVER_PORT, source?: string): Promise<void> {
    const connection = await this.connect(from, address, port);
    await connection.echo(BULK);
    const seen = [connection.source, await this.flow(from, address, port)()];
    if (source !== undefined) expect(seen, "the client's address").to.deep.equal([source, source]);
  }

  /** Checks every way into, out of and between containers. `outgoing`: the address with which containers reach the internet. */
  async expectAllPaths(outgoing = NODE): Promise<void> {
    const { internet, node } = this;
    const [neighbour, client] = [this.container("neighbour"), this.container("client")];
    const checks: Record<string, Promise<void>> = {
      "node to internet": this.check(node, INTERNET),
      "overlay to virtual IP": this.check(client, VIRTUAL_IP),
      "overlay to internet by IPv6": this.check(client, INTERNET6, SERVER_PORT, NODE6),
      "internet to port of far by IPv6": this.check(internet, NODE6, PORTS.far, INTERNET6),
      "bridge to bridge": this.check(neighbour, BRIDGED),
    };
    for (const [name, from] of Object.entries({ bridge: neighbour, overlay: client })) {
      checks[`${name} to internet`] = this.check(from, INTERNET, SERVER_PORT, outgoing);
      // TCP only: the node's UDP server would answer from the address of the link to the container.
      checks[`${name} to node`] = this.connect(from, NODE).then((connection) => connection.echo(BULK));
    }
    for (const [name, port] of Object.entries(PORTS)) {
      checks[`internet to port of ${name}`] = this.check(internet, NODE, port, INTERNET);
      checks[`loopback to port of ${name}`] = this.check(node, "127.0.0.1", port);
      checks[`node to port of ${name}`] = this.check(node, NODE, port);
      checks[`bridge to port of ${name}`] = this.check(neighbour, NODE, port);
      checks[`overlay to port of ${name}`] = this.check(client, NODE, port);
    }
    expect(await failuresOf(checks)).to.deep.equal([]);
  }

  /** Opens a connection of each kind that is translated, by name. */
  async connectAll(): Promise<ReadonlyMap<string, Connection>> {
    const connections = new Map([
      ["bridge to internet", await this.connect(this.container("neighbour"), INTERNET)],
      ["overlay to internet", await this.connect(this.container("client"), INTERNET)],
      ["overlay to virtual IP", await this.connect(this.container("client"), VIRTUAL_IP)],
    ]);
    const clients = { internet: this.internet, bridge: this.container("neighbour"), overlay: this.container("client") };
    for (const [client, from] of Object.entries(clients))
      for (const [name, port] of Object.entries(PORTS))
        connections.set(`${client} to port of ${name}`, await this.connect(from, NODE, port));
    connections.set("overlay to port of far by IPv6", await this.connect(clients.overlay, NODE6, PORTS.far));
    return connections;
  }

  remove(): void {
    for (const cleanUp of this.#cleanUps.splice(0).toReversed()) cleanUp();
    for (const { reconciler } of this.#reconcilers.values()) {
      const { errors } = reconciler.teardown();
      reconciler.close();
      expect(errors, "errors of the teardown").to.deep.equal([]);
    }
    this.#reconcilers.clear();
    for (const host of this.#hosts) host.remove();
  }

  #udpSocket(path: string, address: string, port: number): UdpSocket {
    const socket = createSocket(address.includes(":") ? "udp6" : "udp4").bind({ fd: udpSocketIn(path, address, port) });
    this.#cleanUps.push(() => socket.close());
    return socket.on("error", () => {});
  }
}

export const expectEchoes = async (connections: ReadonlyMap<string, Connection>): Promise<void> => {
  const echoes = [...connections].map(([name, connection]) => [name, connection.echo("still there?")]);
  expect(await failuresOf(Object.fromEntries(echoes))).to.deep.equal([]);
};
