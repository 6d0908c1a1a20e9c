import { createServer, type Server } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { openEchoSocket } from "#net/kernel/echo-socket.ts";
import { withNetns } from "#net/kernel/netns.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { connectTcp } from "#net/probe/tcp.ts";
import { probeUdp } from "#net/probe/udp.ts";
import { type Result, type Settings, traced } from "#net/trace/testing/traced.ts";

/** Enough for a packet that gets no answer: the kernel passes it on while it is sent. */
const SHORT_MS = 30;

// client (eth0) - (left) router (right) - (eth0 in br0) server, and VXLAN between client and server.
describe("a trace", function () {
  this.timeout(120_000);
  let client: ScratchNetns;
  let router: ScratchNetns;
  let server: ScratchNetns;
  let listener: Server;
  let open: number;
  const removals: Promise<void>[] = [];

  const sh = (ns: ScratchNetns, script: string) => ns.exec("sh", "-ec", script);
  const trace = async (traffic: (port: number) => unknown, settings?: Settings) => {
    const result = await traced({ client: client.path, router: router.path, server: server.path }, traffic, settings);
    removals.push(result.removed);
    return result;
  };
  const connect = async (address: string, port: number, sourcePort: number, timeoutMs = SHORT_MS) => {
    const { socket } = await connectTcp(client.path, { address, port, sourcePort, timeoutMs });
    if (socket) await new Promise((resolve) => socket.once("data", resolve));
    socket?.resetAndDestroy();
  };
  const udp = (address: string, port: number, sourcePort: number, bytes = 10) =>
    probeUdp(client.path, address, port, SHORT_MS, { sourcePort, once: true, question: Buffer.alloc(bytes, "secret") });
  const ping = async (address: string, id: number, bytes = 84, count = 1) => {
    const socket = openEchoSocket(
      client.path,
      address,
      id,
      () => {},
      () => {},
    );
    for (let i = 0; i < count; i++) socket.send(i, bytes);
    await sleep(SHORT_MS);
    socket.close();
  };
  const chain = (ns: ScratchNetns, family: string, type: string, rules: string) =>
    ns.exec("nft", `table ${family} t { chain ${type.split(" ")[2]} { type ${type}; ${rules}; }; }`);
  const expectInOrder = ({ lines }: Result, expected: string[]) => {
    let at = 0;
    for (const line of expected) {
      at = lines.indexOf(line, at) + 1;
      expect(at, `"${line}" in\n${lines.join("\n")}\n`).to.be.above(0);
    }
  };
  const eventsOf = ({ observations }: Result, kind: string) =>
    observations.flatMap(({ event }) => (event?.$case === kind ? [event.value] : []));

  before(async () => {
    [client, router, server] = [scratchNetns(), scratchNetns(), scratchNetns()];
    const up = (link: string, net: number, host: number) =>
      `echo 0 >/proc/sys/net/ipv6/conf/${link}/accept_dad; ip link set ${link} up
       ip addr add 10.${net}.0.${host}/24 dev ${link}; ip addr add fd0${net}::${host}/64 dev ${link} nodad`;
    const end = (link: string, net: number) =>
      `ip link set lo up; ${up(link, net, 2)}; ip route add default via 10.${net}.0.1; ip route add default via fd0${net}::1
       ip link add vx type vxlan id 7 remote 10.${3 - net}.0.2 dstport 4789; ${up("vx", 9, net)}`;
    sh(
      router,
      `ip link add left type veth peer eth0 netns ${client.name}; ip link add right mtu 1400 type veth peer eth0 netns ${server.name}
       ${up("left", 1, 1)}; ${up("right", 2, 1)}; sysctl -q net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1`,
    );
    sh(client, end("eth0", 1));
    sh(server, `ip link add br0 type bridge mcast_snooping 0; ip link set eth0 master br0 up; ${end("br0", 2)}`);
    for (const ns of [router, server]) sh(ns, "sysctl -q net.ipv4.icmp_ratemask=0 net.ipv6.icmp.ratelimit=0");
    listener = createServer((socket) => socket.on("error", () => {}).write("secret"));
    withNetns(server.path, () => void listener.listen(0));
    open = listener.address().port;
    for (const address of ["10.2.0.2", "fd02::2", "10.9.0.2", "fd09::2"]) await connect(address, open, 0, 10_000);
  });
  after(async () => {
    listener.close();
    await Promise.all(removals);
    for (const ns of [client, router, server]) ns.remove();
  });

  it("follows only its own connection, in order and without payload, while another trace runs", async () => {
    const both = Promise.withResolvers<void>();
    let armed = 0;
    const follow = (address: string) =>
      trace(async (port) => {
        if (++armed === 2) both.resolve();
        await both.promise;
        for (const from of [0, port]) await connect(address, open, from, 10_000);
      });
    for (const result of await Promise.all(["10.2.0.2", "fd02::2"].map(follow))) {
      expect(result.ready).to.deep.include({ gaps: [], hasDrops: true });
      expectInOrder(result, [
        ...["client: request: before output", "client: request: out eth0", "router: request: in left"],
        ...["router: request: after forward", "router: request: out right", "server: request: in br0"],
        ...["server: request: after input", "server: answer: out eth0", "client: answer: after input"],
      ]);
      const packets = result.observations.map(({ packet }) => packet!);
      expect(new Set(packets.map((each) => (each.isAnswer ? each.destinationPort : each.sourcePort))).size).to.equal(1);
      const sourceMac = router.ip("link", "show", "right")[0].address;
      expect(packets[result.lines.indexOf("router: request: out right")]).to.deep.include({
        ttl: 63,
        sourceMac,
        tcpFlags: ["syn"],
      });
      expect(packets.map(({ payloadBytes }) => payloadBytes)).to.include(6);
      expect(JSON.stringify(result)).not.to.include("secret");
    }
  });

  it("names the rule or policy in each family", async () => {
    chain(
      router,
      "inet",
      "filter hook forward priority 0",
      'udp dport 1 drop comment "no"; udp dport 2 reject with icmpx admin-prohibited',
    );
    chain(router, "netdev", "filter hook ingress device left priority 0", "udp dport 3 drop");
    chain(server, "bridge", "filter hook input priority 0", "udp dport 4 drop");
    chain(
      server,
      "ip6",
      "filter hook input priority 0",
      "policy drop; ip6 nexthdr 44 accept; meta l4proto != 17 accept; udp dport != 5 accept",
    );
    chain(client, "inet", "filter hook output priority -300", "udp dport 6 notrack; udp dport 6 meta mark set 1");
    sh(server, "ip6tables-nft -A INPUT -p udp --dport 6 -m comment --comment 'by hand' -j REJECT");
    const result = await trace(async (from) => {
      for (const port of [1, 2, 3, 4, 5, 6]) await udp("fd02::2", port, from);
    });
    expectInOrder(result, [
      'router: request: drop in forward by inet t forward: udp dport 1 drop comment "no"',
      "router: request: freed NETFILTER_DROP",
      "router: request: reject in forward by inet t forward: udp dport 2 reject with icmpx admin-prohibited",
      "client: request prohibited: after input",
      "router: request: drop in ingress by netdev t ingress: udp dport 3 drop",
      "server: request: drop in input by bridge t input: udp dport 4 drop",
      "server: request: drop in input by ip6 t input: policy",
      "client: request: notrack in output by inet t output: udp dport 6 notrack",
      "client: request: mark in output by inet t output: udp dport 6 meta mark set 0x00000001",
    ]);
    expect(eventsOf(result, "rule")[0]).to.include({ comment: "no", inLink: "left", outLink: "right" });
    expect(eventsOf(result, "rule").at(-1)).to.include({ action: "reject", chain: "INPUT", comment: "by hand" });
  });

  it("reports the kernel's reasons, fragments and ICMP errors", async () => {
    const result = await trace(async (port) => {
      await connect("10.2.0.2", 9, port);
      await ping("10.2.0.2", port, 1_500);
      await ping("fd02::2", port, 1_500);
      for (const address of ["10.2.0.2", "fd02::2", "10.9.0.2"]) await udp(address, 9, port, 2_000);
    });
    const fragments = [
      "router: request first: in left",
      "router: request later: in left",
      "server: request: freed NO_SOCKET",
    ];
    expectInOrder(result, [
      ...[
        "server: request: freed NO_SOCKET",
        "router: request too-big: before output",
        "router: request: freed PKT_TOO_BIG",
      ],
      ...["client: request too-big: in eth0", "client: request too-big: in eth0", ...fragments, ...fragments],
      "router: request first vxlan later: in left",
    ]);
    expect(eventsOf(result, "drop")[0].function).to.equal("tcp_v4_rcv");
    const errors = result.observations.flatMap(({ packet }) => packet?.icmpError ?? []);
    expect(errors[0]).to.include({ sender: "10.1.0.1", mtu: 1_400, aboutTunnel: false });
  });

  it("follows a packet into VXLAN, also without BTF", async () => {
    const traffic = async (port: number) => {
      await ping("fd09::2", port);
      chain(server, "inet", "filter hook input priority 0", "udp dport 4789 reject");
      await connect("10.9.0.2", open, port);
    };
    const result = await trace(traffic, { btfPath: "/missing" });
    expect(result.ready.hasDrops).to.equal(false);
    expect(result.ready.gaps.join()).to.include("reasons for drops can't be traced");
    expectInOrder(result, [
      ...["client: request: out vx", "client: request vxlan: before output", "router: request vxlan: after forward"],
      ...["server: request: in vx", "client: answer vxlan: after input", "client: answer: in vx"],
      "server: request vxlan: reject in input by inet t input: udp dport 4789 reject",
      "client: request vxlan port-unreachable: in eth0",
    ]);
  });

  it("follows probes and watched clients through a translation of all addresses and ports", async () => {
    chain(
      router,
      "ip",
      "nat hook prerouting priority -100",
      `meta l4proto { 6, 17 } th dport 80 dnat to 10.2.0.2:${open}`,
    );
    chain(
      router,
      "ip",
      "nat hook postrouting priority 100",
      "meta l4proto { 6, 17 } ct status dnat masquerade to :2000-3000",
    );
    const watch = { ports: [80], udp: false, source: "10.1.0.2" };
    const probes = await trace(async (port) => {
      await connect("10.1.0.1", 80, port, 10_000);
      await udp("10.1.0.1", 80, port);
    });
    const watched = await trace(
      async () => {
        await connect("fd01::1", 80, 40_001);
        await connect("10.1.0.1", 80, 40_000, 10_000);
      },
      { watch },
    );
    for (const result of [probes, watched]) {
      expect(eventsOf(result, "rule").map(({ action }) => action)).to.include.ordered.members(["dnat", "snat"]);
      expectInOrder(result, ["server: request: in eth0", "router: answer: in right", "client: answer: in eth0"]);
    }
    expect(probes.lines).to.include("server: request: freed NO_SOCKET");
    expect([...new Set(watched.observations.map(({ packet }) => packet?.flow))]).to.deep.equal([40_000]);
  });

  it("finds the rule of iptables-legacy", async () => {
    sh(
      router,
      `ipt=iptables-legacy; $ipt -N mine; $ipt -A FORWARD -j mine; $ipt -t raw -A PREROUTING -p udp --dport 11 -j DROP
       for port in 12 13; do $ipt -A mine -p udp --dport $port -j REJECT; done`,
    );
    const result = await trace(async (from) => {
      for (const port of [10, 11, 13]) await udp("10.2.0.2", port, from);
    });
    expect(result.lines.filter((line) => line.includes(" by "))).to.deep.equal([
      "router: request: drop in prerouting by ip raw PREROUTING: -A PREROUTING -p udp -m udp --dport 11 -j DROP",
      "router: request: reject in forward by ip filter mine: -A mine -p udp -m udp --dport 13 -j REJECT --reject-with icmp-port-unreachable",
    ]);
  });

  it("says when it has seen too many packets", async () => {
    const { observations, truncated } = await trace(async (port) => {
      await ping("fd02::2", port, 84, 1_000);
    });
    expect(truncated).to.equal(true);
    expect(observations.length).to.be.within(1_000, 20_000);
  });

  it("has tables that nft can list and load, ends by itself, and leaves nothing", async () => {
    await Promise.all(removals);
    let saved = "";
    const { removed } = await trace(
      () => {
        saved = sh(
          router,
          "nft -j list ruleset >/dev/null; nft list ruleset | unshare -n sh -c 'ip link add left type veth peer right; nft -f -; nft list tables'",
        );
      },
      { timeoutMs: 1, ports: [62_100, 62_110], espPort: 4792 },
    );
    expect(saved).to.include("tswarm-trace");
    await removed;
    for (const ns of [client, router, server]) expect(sh(ns, "nft list tables; ss -H0")).not.to.match(/tswarm|p_dgr/);
  });
});
