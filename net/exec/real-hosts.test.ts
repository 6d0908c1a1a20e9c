// A host with two networks and a neighbour on each: what stays closed, reloads of a firewall, and hosts without IPv6.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer, type Server, type Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { netnsPathOf } from "#net/exec/kernel.ts";
import type { Reconciler } from "#net/exec/reconciler.ts";
import { PatientReconciler } from "#net/exec/testing/patient-reconciler.ts";
import { type ScratchHost, scratchHost } from "#net/exec/testing/scratch-host.ts";
import { releasePort, takePort } from "#net/kernel/listeners.ts";
import { tcpListenerIn } from "#net/kernel/sockets.ts";
import { readSysctl } from "#net/kernel/sysctl.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import type { HostNetworks, PublishedPort } from "#net/model/host-networks.ts";
import { deriveMac } from "#net/model/mac.ts";
import { attach, bridgeNetwork, container, overlayNetwork, remote } from "#net/plan/testing/testdata.ts";
import { probeTcp } from "#net/probe/tcp.ts";

const [PUBLIC, PRIVATE, ANYCAST] = ["192.0.2.1", "198.51.100.1", "203.0.113.1"];
const [OUTSIDER, INSIDER] = ["192.0.2.9", "198.51.100.9"];
const bridge = bridgeNetwork(1);
const ingress = {
  ...overlayNetwork(1),
  mesh: { self: { ipv4: "10.1.0.200", ipv6: "fd00:1::200", mac: deriveMac("mesh"), vtep: PUBLIC }, others: [] },
};
const port = (port: number, hostIp: string, backends = [{ ipv4: "172.20.1.2", ipv6: "" }]): PublishedPort => ({
  protocol: "tcp",
  port,
  hostIp,
  target: 8000,
  backends,
});
const DESIRED: HostNetworks = {
  node: { vtep: PUBLIC, dataPathPort: 4789, managers: [] },
  networks: [bridge, ingress],
  containers: [container("b", attach(bridge, 2)), container("m", attach(ingress, 2))],
  remotes: [],
  published: [
    port(7000, ""),
    port(7001, "127.0.0.1"),
    port(7002, PRIVATE),
    port(7003, ANYCAST),
    port(7004, "", [{ ipv4: "10.1.0.2", ipv6: "fd00:1::2" }]),
    port(7005, "", []),
  ],
};

describe("a host with two networks", () => {
  let host: ScratchHost;
  let outsider: ScratchNetns;
  let insider: ScratchNetns;
  let reconciler: Reconciler;
  const servers: Server[] = [];
  const sockets: Socket[] = [];
  const held: number[] = [];

  const sh = (netns: ScratchNetns, script: string): string => netns.exec("sh", "-ec", script);
  const inContainer = (name: string): { path: string } => ({ path: netnsPathOf(host.place.runDir, `c-${name}`) });
  const echoIn = ({ path }: { path: string }): void => {
    const server = createServer((socket) => void sockets.push(socket.on("error", () => {}).pipe(socket)));
    servers.push(server.listen({ fd: tcpListenerIn(path, "0.0.0.0", 8000) }));
  };
  const ask = async (from: { path: string }, address: string, to: number, timeoutMs = 10_000): Promise<string> => {
    const probe = { address, port: to, timeoutMs, httpPath: "", httpHost: "", hold: undefined };
    return (await probeTcp(from.path, probe)).outcome;
  };
  const apply = (): void => expect(reconciler.repair(DESIRED, new Set([""])).errors).to.deep.equal([]);
  const start = (): void => {
    for (const published of DESIRED.published) held.push(takePort(host.netns.path, published)!);
    apply();
    for (const place of [inContainer("b"), inContainer("m"), insider]) echoIn(place);
  };

  beforeEach(() => {
    [host, outsider, insider] = [scratchHost(), scratchNetns(), scratchNetns()];
    reconciler = new PatientReconciler(host.place);
    sh(host.netns, `sysctl -qw net.ipv4.ip_forward=0; ip link set lo up; ip addr add ${ANYCAST}/32 dev lo`);
    for (const [link, own, neighbour, address] of [
      ["public", PUBLIC, outsider, OUTSIDER],
      ["private", PRIVATE, insider, INSIDER],
    ] as const) {
      const pair = `ip link add name ${link} up type veth peer name eth0 netns ${neighbour.name}`;
      sh(host.netns, `${pair}; ip addr add ${own}/24 dev ${link}`);
      sh(neighbour, `ip link set eth0 up; ip addr add ${address}/24 dev eth0; ip route add default via ${own}`);
    }
  });
  afterEach(() => {
    for (const socket of sockets.splice(0)) socket.destroy();
    for (const server of servers.splice(0)) server.close();
    held.splice(0).forEach(releasePort);
    reconciler.teardown();
    for (const netns of [host, outsider, insider]) netns.remove();
  });

  it("opens a port on an address only on its link, and routes nothing for neighbours", async () => {
    start();
    sh(outsider, `sysctl -qw net.ipv4.conf.eth0.route_localnet=1; ip route add 127.0.0.1 via ${PUBLIC}`);
    const outcomes = await Promise.all([
      ask(outsider, "127.0.0.1", 7001, 500),
      ask(outsider, "127.0.0.1", 7000, 500),
      ask(outsider, INSIDER, 8000, 500),
      ask(outsider, PRIVATE, 7002),
      ask(outsider, PUBLIC, 7005),
    ]);
    expect(outcomes).to.deep.equal(["timeout", "timeout", "timeout", "refused", "refused"]);
    const allowed = await Promise.all([
      ask(host.netns, "127.0.0.1", 7001),
      ask(host.netns, PRIVATE, 7002),
      ask(insider, PRIVATE, 7002),
      ask(inContainer("m"), PRIVATE, 7002),
      ask(outsider, ANYCAST, 7003),
      ask(inContainer("b"), INSIDER, 8000),
      ask(inContainer("m"), INSIDER, 8000),
    ]);
    expect(allowed).to.deep.equal(allowed.map(() => "answered"));

    reconciler.close();
    reconciler = new PatientReconciler(host.place);
    expect(reconciler.apply(DESIRED).ops, "the next agent keeps the rules").to.equal(0);
    reconciler.teardown();
    expect(readSysctl(host.netns.path, "net/ipv4/ip_forward")).to.equal("0");
  });

  for (const link of ["docker_gwbridge", "nomad", "cali0123456789a", "lxc0123456789ab", "ve-machine"])
    it(`routes for the containers of others behind ${link}`, async () => {
      start();
      sh(host.netns, `ip link set private down; ip link set private name ${link} up`);
      expect(await ask(outsider, INSIDER, 8000, 5_000)).to.equal("answered");
    });

  it("routes nothing between two bridged uplinks", async () => {
    for (const [link, address] of Object.entries({ public: PUBLIC, private: PRIVATE }))
      sh(
        host.netns,
        `ip link add vm${link} up type bridge; ip link set ${link} master vm${link}
        ip addr flush dev ${link}; ip addr add ${address}/24 dev vm${link}`,
      );
    sh(host.netns, `ip link add 'a"b' type bridge`);
    start();
    expect(await ask(outsider, PUBLIC, 7000)).to.equal("answered");
    expect(await ask(inContainer("b"), INSIDER, 8000)).to.equal("answered");
    expect(await ask(outsider, INSIDER, 8000, 500)).to.equal("timeout");
    expect(reconciler.apply(DESIRED).ops).to.equal(0);
  });

  it("stays a router if it was one", async () => {
    sh(host.netns, "sysctl -qw net.ipv4.ip_forward=1");
    start();
    expect(await ask(outsider, INSIDER, 8000)).to.equal("answered");
    reconciler.teardown();
    expect(await ask(outsider, INSIDER, 8000)).to.equal("answered");
  });

  it("resets no connection to a published port while its rules are flushed", async () => {
    start();
    // The insider then answers only what is masqueraded.
    sh(insider, "ip route del default");
    const script = `exec 3<>/dev/tcp/${PUBLIC}/$0; while read line; do echo $line >&3; head -n 1 <&3 || exit; done`;
    const clients = [7000, 7004].map((to) =>
      spawn("nsenter", [`--net=${outsider.path}`, "bash", "-c", script, `${to}`]),
    );
    const echo = (line: string) =>
      Promise.all(
        clients.map(async ({ stdin, stdout, stderr }) => {
          stdin.write(line);
          return String(await Promise.race([once(stdout, "data"), once(stderr, "data")]));
        }),
      );
    try {
      expect(await echo("before\n")).to.deep.equal(["before\n", "before\n"]);
      // As Debian's /etc/nftables.conf does it.
      sh(
        host.netns,
        "nft 'flush ruleset; add table inet filter; add chain inet filter input { type filter hook input priority 0; }; add rule inet filter input ct state established accept'",
      );
      const outgoing = ["b", "m"].map((name) => ask(inContainer(name), INSIDER, 8000));
      const during = Promise.all([echo("during\n"), ask(outsider, PUBLIC, 7000), ...outgoing]);
      await sleep(100);
      apply();
      expect(await during).to.deep.equal([["during\n", "during\n"], "answered", "answered", "answered"]);
    } finally {
      for (const client of clients) client.kill();
    }
  });

  it("reports no changes by others when it follows the MTU of the host", () => {
    const desired = { ...DESIRED, remotes: [remote(ingress, 3, OUTSIDER)] };
    reconciler.apply(desired);
    sh(host.netns, "ip link set public mtu 1400");
    expect(reconciler.repair(desired, new Set([""])).drift).to.deep.equal([]);
    expect(sh(host.netns, "ip link")).to.contain("mtu 1350");
    expect(reconciler.inspect(desired).differences).to.deep.equal([]);
  });

  it("serves IPv4 while IPv6 is off, and both when it is on again", async () => {
    const disable = (value: number) => sh(host.netns, `sysctl -qw net.ipv6.conf.all.disable_ipv6=${value}`);
    disable(1);
    start();
    expect(await ask(outsider, PUBLIC, 7004)).to.equal("answered");
    expect(reconciler.inspect(DESIRED).differences).to.deep.equal([]);
    disable(0);
    apply();
    expect(sh(host.netns, "ip -6 addr")).to.contain("scope global");
    disable(1);
    apply();
  });
});
