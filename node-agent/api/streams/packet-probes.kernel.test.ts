import { createServer, type Server } from "node:net";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { runNft } from "#net/kernel/nft.ts";
import { tcpListenerIn } from "#net/kernel/sockets.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { probeTcp } from "#net/probe/tcp.ts";
import { probeArrival, probeSeries } from "#node-agent/api/streams/packet-probes.ts";
import { Probe } from "#proto/gen/control.ts";
import type { Series } from "#proto/gen/series.ts";

const hostIn = ({ path }: ScratchNetns) => ({
  netnsPath: path,
  tables: { runNft: async (...args: Parameters<typeof runNft>) => runNft(...args) },
  logger: silentLogger,
});

describe("probes of single packets", () => {
  let near: ScratchNetns;
  let far: ScratchNetns;
  let servers: Server[];
  let seen: { connections: number; bytes: number };

  before(() => {
    [near, far] = [scratchNetns(), scratchNetns()];
    near.exec("ip", "link", "add", "eth0", "type", "veth", "peer", "name", "eth0", "netns", far.path);
    for (const [i, netns] of [near, far].entries()) {
      netns.exec("ip", "addr", "add", `192.0.2.${i + 1}/24`, "dev", "eth0");
      netns.exec("ip", "addr", "add", `2001:db8::${i + 1}/64`, "dev", "eth0", "nodad");
      for (const link of ["lo", "eth0"]) netns.exec("ip", "link", "set", link, "up");
    }
    servers = ["0.0.0.0", "::"].map((address) =>
      createServer((socket) => {
        seen.connections++;
        socket.on("error", () => {}).on("data", ({ length }) => (seen.bytes += length));
      }).listen({ fd: tcpListenerIn(far.path, address, 80), backlog: 1 }),
    );
  });
  beforeEach(() => {
    seen = { connections: 0, bytes: 0 };
    for (const netns of [near, far]) netns.exec("nft", "flush ruleset");
  });
  after(() => {
    for (const server of servers) server.close();
    for (const netns of [near, far]) netns.remove();
  });

  const addRule = (netns: ScratchNetns, hook: string, rule: string) =>
    netns.exec("nft", `table inet test { chain ${hook} { type filter hook ${hook} priority 0; ${rule}; }; }`);

  for (const [client, address] of [
    ["192.0.2.1", "192.0.2.2"],
    ["2001:db8::1", "2001:db8::2"],
  ] as const) {
    const send = (series: Partial<Series>, timeoutMs = 20_000) =>
      probeSeries({ netnsPath: near.path }, Probe.fromPartial({ port: 80, series, timeoutMs }), address);
    const lost = async (carrier: string, timeoutMs?: number) =>
      (await send({ carrier, count: 20, intervalMs: 1 }, timeoutMs)).series!.rttUs.filter((us) => us === 0).length;

    it(`count the lost SYNs to ${address}, of which a server with a short queue sees none`, async () => {
      await send({ carrier: "icmp", count: 1 });
      expect(await lost("syn")).to.equal(0);
      addRule(far, "input", "tcp flags == syn numgen inc mod 4 0 drop");
      expect(await lost("syn", 100)).to.equal(5);
      const { series } = await send({ carrier: "syn", count: 100, intervalMs: 1, untilLoss: true }, 20);
      expect(series!.rttUs).to.include(0).and.have.length.below(100);
      expect(seen.connections).to.equal(0);
    });

    it(`send data to ${address} that conntrack accepts, and that the program never reads`, async () => {
      addRule(far, "input", "ct state invalid drop");
      expect(await lost("data")).to.equal(0);
      expect(seen).to.deep.equal({ connections: 1, bytes: 0 });
      addRule(far, "input", "tcp flags psh drop");
      expect(await lost("data", 50)).to.equal(20);
    });

    it(`tell a limit of size from loss on the way to ${address}`, async () => {
      addRule(far, "input", "tcp flags == syn numgen inc mod 3 1 drop");
      expect(await send({ carrier: "syn", findMtu: true })).to.include({ outcome: "answered", bytes: 1_500 });
      far.exec("nft", "flush ruleset");
      addRule(far, "prerouting", "meta length > 1333 drop");
      expect(await send({ carrier: "syn", findMtu: true })).to.include({ outcome: "timeout", bytes: 1_333 });
    });

    it(`leave the real connections of ${client} alone, also from the same port`, async () => {
      const ports = { port: 80, sourcePort: 62_001 };
      const probe = Probe.fromPartial({ ...ports, timeoutMs: 10, arrival: { source: client } });
      await probeArrival(hostIn(far), probe, address);
      const real = { ...ports, address, timeoutMs: 5_000, httpPath: "", httpHost: "", hold: undefined };
      expect(await probeTcp(near.path, real)).to.include({ outcome: "answered" });
    });

    it(`arrive as if from ${client}, which gets no offer, reset or error`, async () => {
      addRule(far, "output", "ct direction reply counter");
      addRule(near, "input", "tcp dport 62000 counter; icmp type 3 counter; icmpv6 type 1 counter");
      for (const [port, udp] of [
        [80, false],
        [81, false],
        [81, true],
      ] as const) {
        const probe = Probe.fromPartial({
          port,
          sourcePort: 62_000,
          timeoutMs: 10,
          arrival: { source: client, udp, more: Number(udp) },
        });
        expect((await probeArrival(hostIn(far), probe, address)).arrival).to.include({ link: "eth0" });
      }
      expect(far.exec("nft", "list table inet test")).to.match(/packets [3-9]/);
      expect(near.exec("nft", "list table inet test").match(/packets 0/g)).to.have.length(3);
      // An administrator may save the rules meanwhile.
      near.exec("nft", "--check", far.exec("nft", "list ruleset"));
    });
  }

  it("are not forwarded to another machine when they arrive", async () => {
    far.exec("sysctl", "-qw", "net.ipv4.ip_forward=1");
    far.exec("ip", "route", "add", "default", "via", "192.0.2.1");
    far.exec("nft", "table ip t { chain c { type nat hook prerouting priority 0; tcp dport 82 dnat to 192.0.2.1; }; }");
    addRule(far, "forward", "tcp flags syn counter");
    addRule(near, "prerouting", "tcp dport 82 counter");
    await probeArrival(hostIn(far), Probe.fromPartial({ port: 82, timeoutMs: 10 }), "192.0.2.2");
    expect(far.exec("nft", "list table inet test")).to.contain("packets 1");
    expect(near.exec("nft", "list table inet test")).to.contain("packets 0");
  });

  it("refuse what is beyond their limits", async () => {
    const probe = Probe.fromPartial({ port: 80, series: { carrier: "syn", count: 129 }, arrival: { source: "a }" } });
    const errorOf = (send: typeof probeSeries) => send({ netnsPath: near.path }, probe, "192.0.2.2").catch(String);
    expect(await errorOf(probeSeries)).to.contain("series.count");
    expect(await errorOf(probeArrival)).to.contain("arrival.source");
  });
});
