// What is closed without a policy, on two hosts. The segment between them has the machines outside.
import { createSocket, type Socket as UdpSocket } from "node:dgram";
import { once } from "node:events";
import { createServer, type Server, Socket } from "node:net";
import { expect } from "chai";
import { netnsPathOf } from "#net/exec/kernel.ts";
import { PatientReconciler } from "#net/exec/testing/patient-reconciler.ts";
import { type ScratchHost, scratchHost } from "#net/exec/testing/scratch-host.ts";
import { tcpListenerIn, tcpSocketIn, udpSocketIn } from "#net/kernel/sockets.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import type { HostNetworks, MeshMember, PublishedPort } from "#net/model/host-networks.ts";
import { deriveMac } from "#net/model/mac.ts";
import { attach, bridgeNetwork, container, overlayNetwork, remote } from "#net/plan/testing/testdata.ts";

type Side = 0 | 1;

const SIDES = [0, 1] as const;
const NODES = [
  ["192.0.2.1", "2001:db8::1"],
  ["192.0.2.2", "2001:db8::2"],
] as const;
const ROUTER = ["192.0.2.254", "2001:db8::254"];
const STRANGER = ["203.0.113.9", "2001:db8:5::9"];
const OFFICE = ["198.51.100.9", "2001:db8:6::9"];
const PRIVATE = ["192.168.7.9", "fd00:7::9"];
/** Stands for a metadata service. No test may send to a real one. */
const STAND_IN = ["198.51.100.200", "2001:db8:6::200"];
const PORT = 5432;

const ingress = overlayNetwork(1);
const app = overlayNetwork(2);
const bridge = bridgeNetwork(1, {
  subnets: [
    { subnet: "172.20.1.0/24", gateway: "172.20.1.1" },
    { subnet: "fd00:21::/64", gateway: "fd00:21::1" },
  ],
});
const routed = bridgeNetwork(3, { options: { "com.docker.network.bridge.gateway_mode_ipv4": "routed" } });

const lan = bridgeNetwork(5, {
  driver: "macvlan",
  parent: "uplink",
  subnets: [
    { subnet: "192.0.2.0/24", gateway: ROUTER[0]! },
    { subnet: "2001:db8::/64", gateway: ROUTER[1]! },
  ],
});
const onLan = (n: number) => ({ ...attach(lan, n), ipv4: `192.0.2.${n}/24`, ipv6: `2001:db8::${n}/64` });

const member = (side: number): MeshMember => ({
  ipv4: `10.1.0.20${side}`,
  ipv6: `fd00:1::20${side}`,
  mac: deriveMac(`mesh ${side}`),
  vtep: NODES[side]![0],
});
const onIngress = (n: number): string[] => [`10.1.0.${n}`, `fd00:1::${n}`];
const published = (port: number, [ipv4, ipv6 = ""]: string[], publicClients?: string[]): PublishedPort => ({
  ...{ protocol: "tcp", port, hostIp: "", target: PORT, backends: [{ ipv4: ipv4!, ipv6 }] },
  ...(publicClients && { publicClients }),
});

/** The numbers of the containers on the ingress network, by host. */
const TASKS = [
  [2, 3, 4, 5],
  [6, 7],
] as const;

const GROUPS = {
  proxies: onIngress(5),
  groups: { blog: [2, 3, 7].flatMap(onIngress), shop: [4, 6].flatMap(onIngress) },
};

const desired = (side: Side): HostNetworks => ({
  node: { vtep: NODES[side][0], dataPathPort: 4789, managers: [] },
  networks: [
    { ...ingress, mesh: { self: member(side), others: [member(1 - side)] }, ...GROUPS },
    app,
    bridge,
    routed,
    lan,
  ],
  containers: [
    ...TASKS[side].map((n) => container(`i${n}`, attach(ingress, n))),
    ...[2, 3].flatMap((n) => [container(`a${n}`, attach(app, n)), container(`b${n}`, attach(bridge, n))]),
    container("r2", attach(routed, 2)),
    ...[2, 3].map((n) => container(`l${n}`, onLan(10 * (side + 1) + n))),
  ],
  remotes: TASKS[1 - side]!.map((n) => remote(ingress, n, NODES[1 - side]![0])),
  nodeAddresses: NODES.flat(),
  metadata: {
    addresses: ["198.51.100.192/28", STAND_IN[1]!],
    openTo: { a3: STAND_IN, b3: STAND_IN, l3: STAND_IN, i3: [STAND_IN[0]!] },
  },
  published: [
    published(8000, onIngress(6)),
    published(8001, onIngress(6), []),
    published(8002, ["172.20.1.2", "fd00:21::2"], []),
    published(8003, onIngress(6), ["198.51.100.0/24", "198.51.100.8/29", "2001:db8:6::/48"]),
    published(8004, onIngress(6), ["0.0.0.0/0"]),
    published(8005, ["172.20.3.2"], []),
  ],
});

const closing = (socket: UdpSocket) => Object.assign(socket, { [Symbol.dispose]: () => void socket.close() });

describe("without a policy", () => {
  const hosts: (ScratchHost & { readonly reconciler: PatientReconciler })[] = [];
  const servers: Server[] = [];
  let segment: ScratchNetns;

  const pathOf = (task: string, side: Side = 0): string => netnsPathOf(hosts[side]!.place.runDir, `c-${task}`);
  const listen = (path: string, port: number): void => {
    for (const address of ["0.0.0.0", "::"])
      servers.push(createServer((socket) => socket.destroy()).listen({ fd: tcpListenerIn(path, address, port) }));
  };
  const connect = async (path: string, source: string, address: string, port: number, waitMs: number) => {
    const socket = new Socket({ fd: tcpSocketIn(path, source) }).connect(port, address);
    try {
      await once(socket, "connect", { signal: AbortSignal.timeout(waitMs) });
      return "open";
    } catch (error) {
      return error.name === "AbortError" ? "silent" : error.code;
    } finally {
      socket.destroy();
    }
  };
  /** Tries each address at once, from the source of the same family. */
  const expectAll = async (outcome: string, path: string, to: readonly string[], port = PORT, from?: string[]) => {
    const sourceFor = (address: string): string => (from ?? ["0.0.0.0", "::"])[address.includes(":") ? 1 : 0]!;
    const waitMs = outcome === "silent" ? 300 : 20_000;
    const found = await Promise.all(to.map((address) => connect(path, sourceFor(address), address, port, waitMs)));
    expect(found, `${from ?? path} to ${to} port ${port}`).to.deep.equal(to.map(() => outcome));
  };
  const apply = (side: Side, change: Partial<HostNetworks> = {}) => {
    const report = hosts[side]!.reconciler.apply({ ...desired(side), ...change });
    expect(report.errors).to.deep.equal([]);
    return report;
  };

  before(() => {
    const ip = (netns: ScratchNetns, ...lines: string[]): void => {
      for (const line of lines) netns.exec("ip", ...line.split(" "));
    };
    const addresses = (link: string, [ipv4, ipv6]: readonly string[]): string[] => [
      `addr add ${ipv4}/24 dev ${link}`,
      `addr add ${ipv6}/64 dev ${link} nodad`,
    ];
    segment = scratchNetns();
    segment.exec("sysctl", "-qw", "net.ipv6.conf.default.accept_dad=0");
    ip(segment, "link add segment type bridge", "link set segment up", "link set lo up");
    ip(segment, ...[ROUTER, STRANGER, OFFICE, PRIVATE, STAND_IN].flatMap((pair) => addresses("segment", pair)));
    for (const side of SIDES) {
      const host = scratchHost();
      hosts.push({ ...host, reconciler: new PatientReconciler(host.place) });
      host.netns.exec("sysctl", "-qw", "net.ipv6.conf.default.accept_dad=0");
      ip(segment, `link add p${side} master segment type veth peer name uplink netns ${host.netns.name}`);
      ip(segment, `link set p${side} up`);
      ip(host.netns, "link set lo up", "link set uplink up", ...addresses("uplink", NODES[side]));
      ip(host.netns, ...ROUTER.map((router) => `route add default via ${router}`));
      apply(side);
      for (const { taskId } of desired(side).containers) listen(pathOf(taskId, side), PORT);
    }
    ip(segment, `route add 172.20.3.0/24 via ${NODES[0][0]}`);
  });
  after(() => {
    for (const server of servers) server.close();
    for (const host of hosts) {
      host.reconciler.teardown();
      host.remove();
    }
    segment?.remove();
  });

  describe("the published port of a database", () => {
    it("is closed to a stranger, unlike other ports", async () => {
      await expectAll("open", segment.path, NODES.flat(), 8000, STRANGER);
      await Promise.all(
        [8001, 8002, 8003].map((port) => expectAll("silent", segment.path, NODES.flat(), port, STRANGER)),
      );
    });

    it("admits private addresses, nodes and containers", async () => {
      for (const port of [8001, 8002]) {
        await expectAll("open", segment.path, NODES.flat(), port, PRIVATE);
        for (const path of [hosts[0]!.netns.path, pathOf("a3"), pathOf("b3"), pathOf("i2")])
          await expectAll("open", path, NODES.flat(), port);
      }
    });

    it("admits the clients that it names, in their family", async () => {
      await expectAll("open", segment.path, NODES.flat(), 8003, OFFICE);
      await expectAll("open", segment.path, [NODES[0][0]], 8004, STRANGER);
      await expectAll("silent", segment.path, [NODES[0][1]], 8004, STRANGER);
    });

    it("is closed at the container's own address on a routed bridge", async () => {
      await expectAll("open", segment.path, ["172.20.3.2"], PORT, PRIVATE);
      await expectAll("silent", segment.path, ["172.20.3.2"], PORT, STRANGER);
    });

    it("admits a node that joins", async () => {
      apply(0, { nodeAddresses: [...NODES.flat(), ...STRANGER] });
      await expectAll("open", segment.path, NODES[0], 8001, STRANGER);
      apply(0);
    });
  });

  describe("a metadata service", () => {
    before(() => {
      for (const port of [53, 80]) listen(segment.path, port);
    });

    it("refuses containers of all drivers, but answers their DNS queries", async () => {
      for (const task of ["a2", "b2", "i2", "l2"]) {
        await expectAll("ECONNREFUSED", pathOf(task), STAND_IN, 80);
        await expectAll("open", pathOf(task), STAND_IN, 53);
        await expectAll("open", pathOf(task), OFFICE, 80);
      }
    });

    it("gets the datagrams of containers, such as those of NTP", async () => {
      using server = closing(createSocket("udp4").bind({ fd: udpSocketIn(segment.path, STAND_IN[0]!, 123) }));
      for (const task of ["a2", "b2", "l2"]) {
        using client = closing(createSocket("udp4").bind({ fd: udpSocketIn(pathOf(task), "0.0.0.0", 0) }));
        client.send(task, 123, STAND_IN[0]);
        expect(String((await once(server, "message"))[0])).to.equal(task);
      }
    });

    it("is open to the node, and to a container only at the addresses that it names", async () => {
      for (const path of [hosts[0]!.netns.path, ...["a3", "b3", "l3"].map((task) => pathOf(task))])
        await expectAll("open", path, STAND_IN, 80);
      await expectAll("open", pathOf("i3"), [STAND_IN[0]!], 80);
      await expectAll("ECONNREFUSED", pathOf("i3"), [STAND_IN[1]!], 80);
    });

    it("is closed again when the exception ends", async () => {
      apply(0, { metadata: { addresses: STAND_IN, openTo: {} } });
      for (const task of ["a3", "b3", "l3"]) await expectAll("ECONNREFUSED", pathOf(task), STAND_IN, 80);
      apply(0);
    });
  });

  describe("a task on the ingress network", () => {
    it("reaches its stack, the proxy and published ports, and the proxy reaches all", async () => {
      await expectAll("open", pathOf("i2"), [3, 5, 7].flatMap(onIngress));
      await expectAll("open", pathOf("i2"), NODES.flat(), 8000);
      await expectAll("open", pathOf("i5"), [2, 4, 6, 7].flatMap(onIngress));
    });

    it("reaches no other stack", () => expectAll("silent", pathOf("i2"), [4, 6].flatMap(onIngress)));

    it("gets no datagram from another stack, neither by the gateway nor by broadcast", async () => {
      using server = closing(createSocket("udp4").bind({ fd: udpSocketIn(pathOf("i4"), "0.0.0.0", 7000) }));
      const first = once(server, "message");
      const send = async (task: string, address: string): Promise<void> => {
        using client = closing(createSocket("udp4").bind({ fd: udpSocketIn(pathOf(task), "0.0.0.0", 0) }));
        client.setBroadcast(true);
        await new Promise((resolve) => client.send(`${task} to ${address}`, 7000, address, resolve));
      };
      for (const address of ["10.1.0.4", "10.1.0.255", "255.255.255.255", "224.0.0.1"]) await send("i2", address);
      hosts[0]!.inside("c-i3", "ip", "route", "add", "10.1.0.4", "via", "10.1.0.1");
      await send("i3", "10.1.0.4");
      await expectAll("silent", pathOf("i3"), ["10.1.0.4"]);
      await send("i5", "10.1.0.4");
      expect(String((await first)[0])).to.equal("i5 to 10.1.0.4");
    });

    it("joins a group without a new rule", async () => {
      const handles = (): string[] =>
        hosts[0]!.inside("o-4097", "nft", "-a", "list", "ruleset").match(/# handle \d+/g)!;
      const before = handles();
      const [mesh, ...others] = desired(0).networks;
      apply(0, { networks: [{ ...mesh!, groups: { blog: [2, 4].flatMap(onIngress) } }, ...others] });
      await expectAll("open", pathOf("i2"), onIngress(4));
      await expectAll("silent", pathOf("i2"), onIngress(3));
      expect(handles()).to.deep.equal(before);
      apply(0);
    });
  });

  it("the rules are found as they were written, also after they were saved and loaded", () => {
    const [{ netns, place, inside }] = hosts as [ScratchHost];
    const reload = 'rules=$(nft list ruleset); printf "flush ruleset\\n%s\\n" "$rules" | nft -c -f -';
    netns.exec("sh", "-c", reload);
    inside("o-4097", "sh", "-c", reload);
    expect(new PatientReconciler(place).apply(desired(0)).ops).to.equal(0);
  });
});
