import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { realClock, systemRandom } from "#base/node/system.ts";
import { Forwarder } from "#net/dns/forwarder.ts";
import { flood } from "#net/dns/testing/flood.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import { createDnsServers, type DnsServers } from "#node-agent/network/dns/dns-servers.ts";
import { ServiceEndpoint } from "#proto/gen/dispatcher.ts";
import { Task } from "#proto/gen/types.ts";

describe("DNS server of a container under load", () => {
  let ns: ScratchNetns;
  let forwarder: Forwarder;
  let dnsServers: DnsServers;

  before(async () => {
    ns = scratchNetns();
    const rtnl = Rtnl.open(ns.path);
    rtnl.linkSet("lo", { up: true });
    rtnl.close();
    forwarder = new Forwarder({ upstreams: [], clock: realClock, timeoutMs: 100 });
    const web = ServiceEndpoint.fromPartial({ networkId: "n", serviceId: "s", name: "web", vip4: "10.0.0.2" });
    const view = { ...emptyView, services: new Map([["s", web]]) };
    dnsServers = createDnsServers({
      netnsPath: () => ns.path,
      forwarder,
      random: systemRandom,
      logger: silentLogger,
      view,
    });
    await dnsServers.serve(Task.fromPartial({ id: "t", attachments: [{ networkId: "n" }] }));
  });
  after(async () => {
    await dnsServers?.stopAll();
    forwarder?.close();
    ns?.remove();
  });

  /** Returns how many datagrams all UDP sockets have dropped: the last column of /proc/net/udp. */
  const dropped = () =>
    ns
      .exec("cat", "/proc/net/udp")
      .trim()
      .split("\n")
      .slice(1)
      .reduce((sum, line) => sum + Number(line.trim().split(/\s+/).at(-1)), 0);

  for (const [clients, inFlight] of [
    [1, 2_000],
    [100, 20],
  ] as const)
    it(`answers all of 50,000 queries from ${clients} ${clients === 1 ? "client" : "clients"}`, async () => {
      const questions = 50_000;
      const { answered } = await flood({
        netnsPath: ns.path,
        server: "127.0.0.11",
        name: "web",
        questions,
        clients,
        inFlight,
      });
      expect({ answered, dropped: dropped() }).to.deep.equal({ answered: questions, dropped: 0 });
    });
});
