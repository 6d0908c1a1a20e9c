import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { expect } from "chai";
import { closeFd } from "#base/linux/descriptors.ts";
import { cFunction } from "#base/linux/glibc.ts";
import {
  arpAnswer,
  neighbourAdvertisement,
  routerAdvertisement,
  sendFrame,
  udpFrame,
} from "#net/exec/testing/raw-frames.ts";
import { entriesOf } from "#net/kernel/bpf.ts";
import { readEntry, writeEntry } from "#net/kernel/bpf-entries.ts";
import { withNetns } from "#net/kernel/netns.ts";
import { openPacketSocket } from "#net/kernel/packet-socket.ts";
import { sockaddr, udpSocketIn } from "#net/kernel/sockets.ts";
import { u32 } from "./encode.ts";
import { openPolicyKernel } from "./kernel.ts";
import { CONNECTION, STAGES, TUPLE } from "./layout.ts";
import { hasProgram, loadPolicy } from "./maps.ts";
import { disableChecksumOffload, echo, type Host, outcomeOf, Segment } from "./testing/segment.ts";
import type { Action, Direction, PolicyKernel, Rule } from "./types.ts";

const sendTo = cFunction("long sendto(int fd, void *data, ulong size, int flags, void *address, uint length)");

const OWNER = `test ${process.pid}`;
const all = (direction: Direction, action: Action): Rule => ({ direction, action });
const CLOSED = [all("in", "refuse"), all("out", "refuse")];
const OPEN = [all("in", "allow"), all("out", "allow")];
const allow = (direction: Direction, peer: string, protocol: string, first = 0, last = first): Rule => ({
  direction,
  peer,
  protocol,
  ports: { first, last },
  action: "allow",
});

describe("network policy in the kernel", () => {
  let segment: Segment;
  let a: Host;
  let b: Host;
  let kernel: PolicyKernel;

  const setRules = (ofA: Rule[], ofB: Rule[]): number =>
    kernel.update({
      rules: new Map([
        ["a", ofA],
        ["b", ofB],
      ]),
      addresses: [a, b].flatMap((host) =>
        [host[4], host[6]].map((prefix) => ({ network: "net", prefix, identity: host.outer.identity })),
      ),
      isComplete: true,
    });
  /** From a to b. */
  const allowOnly = (protocol: string, first?: number, last?: number): number =>
    setRules(
      [...CLOSED, allow("out", "b", protocol, first, last)],
      [...CLOSED, allow("in", "a", protocol, first, last)],
    );
  const guardNew = (...links) => Promise.all(links.map((link) => kernel.guard({ ...link, isNew: true })));
  const tryTcp = (from: Host, address: string, port: number) => outcomeOf(segment.connect(from, address, port));
  const nextDenials = async () => {
    for (;;) {
      await new Promise<void>((resolve) => kernel.onDenials(resolve));
      const denials = kernel.takeDenials();
      if (denials.length > 0) return denials;
    }
  };
  const ends = (family: 4 | 6) => ({ fromMac: a.mac, toMac: b.mac, from: a[family], to: b[family] });

  /** The names of those frames from a that reach b. */
  const arriving = async (frames: Record<string, Uint8Array>): Promise<string[]> => {
    const last = Buffer.from(arpAnswer({ ...ends(4), to: "10.9.0.200" }));
    const seen: Buffer[] = [];
    const { promise, resolve } = Promise.withResolvers<void>();
    const socket = openPacketSocket(b.netns.path, "eth0", [[6, 0, 0, 0xffff]], (frame) =>
      last.equals(frame) ? resolve() : seen.push(Buffer.from(frame)),
    );
    for (const frame of [...Object.values(frames), last]) sendFrame(a.netns.path, "eth0", frame);
    await promise;
    socket.close();
    // The kernel takes a VLAN tag out of the frame.
    const body = (frame: Uint8Array) => frame.subarray(frame[12] === 0x81 ? 16 : 12);
    return Object.keys(frames).filter((name) => seen.some((frame) => frame.subarray(12).equals(body(frames[name]))));
  };
  const withExtensions = (frame: Uint8Array, types: number[], rest = [0, 1, 4, 0, 0, 0, 0]): Buffer => {
    const headers = types.flatMap((_, i) => [types[i + 1] ?? frame[20], ...rest]);
    const result = Buffer.concat([frame.subarray(0, 54), Buffer.from(headers), frame.subarray(54)]);
    result.writeUInt16BE(result.length - 54, 18);
    return result.fill(types[0], 20, 21);
  };

  before(() => {
    segment = new Segment();
    // br_netfilter would drop or reassemble some frames by itself.
    segment.hub.exec("sh", "-c", "for f in /proc/sys/net/bridge/bridge-nf-call-*; do [ ! -e $f ] || echo 0 > $f; done");
    a = segment.add("a");
    b = segment.add("b");
    kernel = openPolicyKernel(OWNER);
  });
  afterEach(() => {
    for (const link of [a.outer, a.inner, b.outer, b.inner]) kernel.unguard(link);
    segment.closeSockets();
    kernel.takeDenials();
  });
  after(() => {
    kernel?.close();
    segment.remove();
  });

  for (const family of [4, 6] as const) {
    for (const side of ["outer", "inner"] as const)
      for (const direction of ["out", "in"])
        it(`allows a range of ports, and refuses and counts others: IPv${family}, ${side} link, ${direction}`, async () => {
          allowOnly("tcp", 81, 90);
          await guardNew((direction === "out" ? a : b)[side]);
          for (const port of [80, 81, 90, 91]) segment.listen(b, port, family);
          segment.listen(a, 81, family);
          for (const port of [81, 90]) expect(await echo(await segment.connect(a, b[family], port))).to.equal("ok");
          for (const port of [80, 80, 91]) expect(await tryTcp(a, b[family], port)).to.equal("ECONNREFUSED");
          const denial = {
            direction,
            peer: direction === "out" ? "b" : "a",
            client: a[family],
            server: b[family],
            protocol: "tcp",
            isAudited: false,
            hasProbePort: false,
          };
          expect((await nextDenials()).map(({ link: _, ...rest }) => rest)).to.have.deep.members([
            { ...denial, port: 80, count: 2 },
            { ...denial, port: 91, count: 1 },
          ]);
          expect(await tryTcp(b, a[family], 81)).to.equal("ECONNREFUSED");
        });

    it(`passes fragments, answers and errors of allowed datagrams: IPv${family}`, async () => {
      allowOnly("udp", 53, 54);
      await guardNew(a.outer, b.outer);
      const [client, server] = [await segment.udp(a, 61_001, family), await segment.udp(b, 53, family)];
      server.send("unasked", 61_001, a[family]);
      expect((await nextDenials())[0]).to.include({ client: b[family], protocol: "udp", hasProbePort: false });
      server.on("message", (data, { port, address }) => server.send(data, port, address));
      client.send(Buffer.alloc(5_000), 53, b[family]);
      expect((await once(client, "message"))[0]).to.have.length(5_000);
      client.send(Buffer.alloc(5_000), 55, b[family]);
      expect((await nextDenials())[0]).to.include({ port: 55, count: 1, hasProbePort: true });
      client.connect(54, b[family], () => client.send("nobody listens"));
      expect(await outcomeOf(once(client, "message"))).to.equal("ECONNREFUSED");
    });

    it(`allows pings in one direction: IPv${family}`, async () => {
      allowOnly("icmp");
      await guardNew(a.outer, b.outer);
      a.netns.exec("ping", "-c1", b[family]);
      expect(() => b.netns.exec("ping", "-c1", "-W0.01", a[family])).to.throw();
      expect((await nextDenials())[0]).to.include({ client: b[family], protocol: "icmp", port: 0 });
    });

    it(`resets a connection that a change forbids, also if the server may connect to the client: IPv${family}`, async () => {
      setRules(OPEN, OPEN);
      await guardNew(b.outer);
      const accepted = segment.listen(b, 80, family);
      segment.listen(b, 81, family);
      const [lost, kept] = [await segment.connect(a, b[family], 80), await segment.connect(a, b[family], 81)];
      await echo(lost);
      setRules(OPEN, [all("in", "refuse"), all("out", "allow"), allow("in", "a", "tcp", 81)]);
      accepted[0].write(Buffer.alloc(10_000));
      expect((await once(accepted[0], "error"))[0].code).to.equal("ECONNRESET");
      expect([await echo(lost), await echo(kept)]).to.deep.equal(["ECONNRESET", "ok"]);
      expect(kernel.takeDenials().map(({ port, count }) => [port, count])).to.deep.equal([[80, 1]]);
    });

    it(`keeps allowed connections that are older than the filter, and ends idle forbidden ones: IPv${family}`, async () => {
      const [ip, vip] = family === 4 ? ["ip", "10.9.0.99"] : ["ip6", "fd09::99"];
      a.netns.exec(
        "nft",
        `table ${ip} vip { chain c { type nat hook output priority 0; ${ip} daddr ${vip} dnat to ${b[family]}; }; }`,
      );
      const accepted = segment.listen(b, 80, family);
      const keptAtServer = segment.listen(b, 81, family);
      const [lost, kept] = [await segment.connect(a, vip, 80), await segment.connect(a, vip, 81)];
      await Promise.all([echo(lost), echo(kept)]);
      allowOnly("tcp", 81);
      await kernel.guard(a.outer);
      const errors = Promise.all([once(lost, "error"), once(accepted[0], "error")]);
      await kernel.endForbidden();
      expect((await errors).map(([{ code }]) => code)).to.deep.equal(["ECONNABORTED", "ECONNRESET"]);
      await kernel.guard(b.outer);
      keptAtServer[0].write("the server speaks first");
      await once(kept, "data");
    });
  }

  it("passes no forged, tagged or foreign frame, whatever the rules allow", async () => {
    const plain = udpFrame(ends(4), 53, "tagged");
    const honest = {
      ipv4: udpFrame(ends(4), 53, ""),
      ipv6: udpFrame(ends(6), 53, ""),
      arp: arpAnswer(ends(4)),
      advertisement: neighbourAdvertisement(ends(6), a[6]),
    };
    const frames = {
      ...honest,
      source4: udpFrame({ ...ends(4), from: "10.9.0.7" }, 53, ""),
      source6: udpFrame({ ...ends(6), from: "fd09::7" }, 53, ""),
      otherFamily: udpFrame({ ...ends(6), from: "a09:1::" }, 53, ""),
      linkLocal: udpFrame({ ...ends(6), from: "fe80::7" }, 53, ""),
      otherArp: arpAnswer({ ...ends(4), from: "10.9.0.7" }),
      otherTarget: neighbourAdvertisement(ends(6), "fd09::7"),
      router: routerAdvertisement(ends(6)),
      vlan: Buffer.concat([plain.subarray(0, 12), Buffer.from([0x81, 0, 0, 0]), plain.subarray(12)]),
      ethertype: Buffer.from(plain).fill(0x90, 12, 13),
      routed: withExtensions(honest.ipv6, [43]),
    };
    expect(await arriving(frames)).to.deep.equal(Object.keys(frames));
    setRules(OPEN, OPEN);
    await guardNew(a.outer);
    expect(await arriving(frames)).to.deep.equal(Object.keys(honest));
  });

  it("judges packets from further addresses by the rules, on links that may use them", async () => {
    const from = (family: 4 | 6, source: string, port = 53) => udpFrame({ ...ends(family), from: source }, port, "");
    const further = {
      linkLocal: from(6, "fe80::7"),
      likeLinkLocal: from(4, "254.128.0.7"),
      source6: from(6, "fd09::7"),
      arp: arpAnswer({ ...ends(4), from: "10.9.0.7" }),
      advertisement: neighbourAdvertisement(ends(6), "fd09::7"),
      router: routerAdvertisement(ends(6)),
    };
    const frames = { ...further, otherPort4: from(4, "10.9.0.7", 54), otherPort6: from(6, "fe80::7", 54) };
    allowOnly("udp", 53);
    await guardNew({ ...a.outer, furtherSources: "linkLocal" });
    expect(await arriving(frames)).to.deep.equal(["linkLocal"]);
    await guardNew({ ...a.outer, furtherSources: "all" });
    expect(await arriving(frames)).to.deep.equal(Object.keys(further));
    await guardNew(a.outer);
    expect(await arriving(frames)).to.deep.equal([]);
  });

  it("finds the ports behind extension headers and of SCTP, and passes DHCP only within the subnet", async () => {
    setRules([...CLOSED, allow("out", "b", "udp", 53), allow("out", "b", "sctp", 54)], []);
    await guardNew({ ...a.outer, hasDhcp: true });
    const to = (port: number) => udpFrame(ends(6), port, "data");
    const sctp = (port: number) => Buffer.from(to(port)).fill(132, 20, 21);
    const dhcp = (from: string, server: string) =>
      Buffer.from(udpFrame({ ...ends(4), from, to: server }, 67, "")).fill(68, 35, 36);
    const passing = {
      options: withExtensions(to(53), [0, 60, 60]),
      sctp: sctp(54),
      discover: dhcp("0.0.0.0", "255.255.255.255"),
      renew: dhcp(a[4], b[4]),
    };
    const denied = {
      otherPort: withExtensions(to(54), [0, 60, 60]),
      endless: withExtensions(to(53), Array(7).fill(60)),
      loneFragment: withExtensions(to(53), [44], [0, 0, 8, 0, 0, 0, 1]),
      paddedFragment: Buffer.concat([withExtensions(to(53), [44], [0, 0, 1, 0, 0, 0, 2]), Buffer.alloc(8)]),
      otherSctp: sctp(53),
      farDhcp: dhcp(a[4], "10.8.0.1"),
      farDiscovery: neighbourAdvertisement({ ...ends(6), to: "fd08::1" }, a[6]),
    };
    expect(await arriving({ ...passing, ...denied })).to.deep.equal(Object.keys(passing));
    await guardNew(a.outer);
    expect(await arriving(passing)).to.deep.equal(["options", "sctp"]);
  });

  it("judges a SYN anew that has the ports of an open connection", async () => {
    setRules([all("in", "allow"), all("out", "drop")], []);
    await guardNew(a.outer);
    segment.listen(a, 9, 6);
    const { localPort } = await segment.connect(b, a[6], 9);
    const withFlags = (flags: number) =>
      Buffer.from(udpFrame(ends(6), localPort, new Uint8Array(12)))
        .fill(6, 20, 21)
        .fill(flags, 67, 68);
    expect(await arriving({ syn: withFlags(2), ack: withFlags(16) })).to.deep.equal(["ack"]);
  });

  it("passes no segment of a busy connection after a change, nor one of another connection", async () => {
    const rules = (action: Action) =>
      kernel.update({ rules: new Map([["a", [all("in", action), all("out", "drop")]]]) });
    rules("allow");
    await guardNew(a.outer);
    segment.listen(a, 9, 6);
    const { localPort } = await segment.connect(b, a[6], 9);
    const ack = (to: string) =>
      Buffer.from(udpFrame({ ...ends(6), to }, localPort, new Uint8Array(12)))
        .fill(6, 20, 21)
        .fill(16, 67, 68);
    const sender = openPacketSocket(a.netns.path, "eth0", [[6, 0, 0, 0]], () => {});
    segment.hub.exec(
      "nft",
      "table bridge t { chain c { type filter hook prerouting priority 0; tcp sport 9 counter drop; }; }",
    );
    for (let i = 0; i < 20; i++) {
      for (const to of [b[6], b[6], "fd09::7"]) sender.send(ack(to));
      rules("drop");
      sender.send(ack(b[6]));
      rules("allow");
    }
    sender.close();
    expect(segment.hub.exec("sh", "-c", "nft list table bridge t; nft delete table bridge t")).to.contain(
      "packets 40 ",
    );
  });

  it("counts an audited connection once, and lets it pass", async () => {
    setRules([], [all("in", "audit")]);
    await guardNew(b.outer);
    segment.listen(b, 80);
    const socket = await segment.connect(a, b[4], 80);
    setRules(OPEN, [all("in", "audit")]);
    expect(await echo(socket)).to.equal("ok");
    expect(kernel.takeDenials().map(({ isAudited, count }) => [isAudited, count])).to.deep.equal([[true, 1]]);
  });

  it("holds new connections without a count, and lets open ones go on", async () => {
    setRules(OPEN, []);
    await guardNew(a.outer);
    segment.listen(b, 80);
    const socket = await segment.connect(a, b[4], 80);
    setRules([all("out", "hold")], []);
    await kernel.endForbidden();
    expect(await echo(socket)).to.equal("ok");
    expect(await arriving({ udp: udpFrame(ends(4), 53, "") })).to.deep.equal([]);
    expect(kernel.takeDenials()).to.deep.equal([]);
  });

  it("drops without a reset where no rule matches", async () => {
    setRules([], []);
    await guardNew(b.outer);
    void tryTcp(a, b[4], 80);
    await nextDenials();
    expect(a.netns.exec("ss", "-tn")).to.include("SYN-SENT");
  });

  it("lets a trusted socket pass, also after a change", async () => {
    const rules = [{ ...all("out", "refuse"), isGrantable: true }];
    setRules(rules, []);
    await guardNew(a.outer);
    segment.listen(b, 53);
    let release: () => void;
    const socket = await segment.connect(a, b[4], 53, (fd) => {
      release = kernel.trustSocket(fd);
    });
    expect(await tryTcp(a, b[4], 53)).to.equal("ECONNREFUSED");
    release();
    setRules(rules, OPEN);
    await kernel.endForbidden();
    expect(await echo(socket)).to.equal("ok");
  });

  it("stays in force without a process, and is adopted with its connections and counts", async () => {
    allowOnly("tcp", 81);
    await guardNew(a.outer, b.outer);
    for (const port of [80, 81]) segment.listen(b, port);
    const socket = await segment.connect(a, b[4], 81);
    kernel.close();
    expect(await tryTcp(a, b[4], 80)).to.equal("ECONNREFUSED");
    expect([hasProgram(OWNER), hasProgram(`another ${OWNER}`)]).to.deep.equal([true, false]);
    kernel = openPolicyKernel(OWNER);
    expect(allowOnly("tcp", 81)).to.equal(0);
    await kernel.guard(a.outer);
    kernel.unguard(b.outer);
    kernel.forgetAdopted();
    expect(await echo(socket)).to.equal("ok");
    expect((await nextDenials())[0]).to.include({ port: 80, peer: "b" });
    expect(kernel.sizes()).to.deep.equal({ rules: 6, addresses: 4, links: 1 });
    expect(kernel.damagedLinks()).to.deep.equal([]);
    expect(segment.hub.exec("tc", "filter", "show", "dev", "to-b", "ingress")).to.equal("");
  });

  it("is not adopted by a node in a container that has the same folders", () => {
    const script = `import { hasProgram } from "${import.meta.dirname}/maps.ts"; console.log(hasProgram("${OWNER}"))`;
    const finds = (...flags) =>
      JSON.parse(execFileSync("unshare", [...flags, process.execPath, "--input-type=module", "-e", script]));
    expect([finds(), finds("--net", "--pid", "--fork", "--mount-proc")]).to.deep.equal([true, false]);
  });

  it("finds and repairs damaged filters", async () => {
    allowOnly("tcp", 81);
    await guardNew(a.outer);
    segment.listen(b, 80);
    for (const damage of [
      "tc qdisc del dev to-a clsact; tc qdisc add dev to-a ingress",
      "tc filter del dev to-a ingress; tc filter add dev to-a ingress prio 1 u32 match u32 0 0",
      "tc filter add dev to-a ingress prio 1 bpf da bytecode '1,6 0 0 0'",
    ]) {
      segment.hub.exec("sh", "-ec", damage);
      expect(
        kernel.damagedLinks().map(({ name }) => name),
        damage,
      ).to.deep.equal(["to-a"]);
      await kernel.guard(a.outer);
      expect(kernel.damagedLinks()).to.deep.equal([]);
      expect(await tryTcp(a, b[4], 80)).to.equal("ECONNREFUSED");
    }
  });

  it("leaves allowed packets to later filters, and removes only its own", async () => {
    setRules(OPEN, []);
    await guardNew(a.outer);
    segment.hub.exec("sh", "-c", "tc filter add dev to-a ingress prio 9 protocol ip bpf da bytecode '1,6 0 0 2'");
    const frames = { ipv4: udpFrame(ends(4), 53, ""), ipv6: udpFrame(ends(6), 53, "") };
    expect(await arriving(frames)).to.deep.equal(["ipv6"]);
    kernel.unguard(a.outer);
    expect(await arriving(frames)).to.deep.equal(["ipv6"]);
    segment.hub.exec("tc", "filter", "del", "dev", "to-a", "ingress");
  });

  it("sends resets with right checksums, whoever computes them", async () => {
    allowOnly("tcp", 81);
    await guardNew(a.outer);
    for (const family of [4, 6] as const) segment.listen(b, 80, family);
    for (const [netns, link] of [
      [segment.hub, "to-a"],
      [a.netns, "eth0"],
    ] as const) {
      disableChecksumOffload(netns, link);
      for (const family of [4, 6] as const) expect(await tryTcp(a, b[family], 80)).to.equal("ECONNREFUSED");
    }
    expect(withNetns(a.netns.path, () => readFileSync("/proc/thread-self/net/snmp", "utf8"))).to.match(
      /InCsumErrors\nTcp: .* 0\n/,
    );
  });

  describe("as time passes", () => {
    let loaded: ReturnType<typeof loadPolicy>;
    before(() => {
      loaded = loadPolicy(OWNER);
    });
    after(() => {
      for (const { fd } of [loaded.program, ...Object.values(loaded.maps)]) closeFd(fd);
    });
    /** Makes all entries of a map older. */
    const age = (name: "lasting" | "grants", at: number, seconds: number): void => {
      for (const [key, value] of entriesOf(loaded.maps[name])) {
        const time = value.readBigInt64LE(at) - BigInt(seconds * 1e9);
        value.writeBigInt64LE(time > 0n ? time : 0n, at);
        writeEntry(loaded.maps[name], key, value);
      }
    };
    const lasting = () => Array.from(entriesOf(loaded.maps.lasting), ([key]) => key.readUInt16LE(TUPLE.slot));

    it("keeps a granted connection beyond the grant, but not beyond its rule", async () => {
      const closed = { ...all("out", "refuse"), isGrantable: true };
      const rules = [closed, allow("out", "name", "tcp", 81)];
      setRules(rules, []);
      await guardNew(a.outer);
      for (const port of [80, 81]) segment.listen(b, port);
      const grant = { address: b[4], peer: "name", seconds: 600 };
      kernel.grant("another", [grant]);
      expect(await tryTcp(a, b[4], 81)).to.equal("ECONNREFUSED");
      kernel.grant("a", [{ ...grant, peer: "other name" }, grant, { ...grant, seconds: 0 }]);
      const socket = await segment.connect(a, b[4], 81);
      expect(await tryTcp(a, b[4], 80)).to.equal("ECONNREFUSED");
      age("grants", 8, 700);
      expect(await tryTcp(a, b[4], 81)).to.equal("ECONNREFUSED");
      setRules(rules, OPEN);
      await kernel.endForbidden();
      expect(await echo(socket)).to.equal("ok");
      setRules([closed], OPEN);
      expect(await echo(socket)).to.equal("ECONNRESET");
    });

    it("keeps idle connections through a flood and a day, and frees the rest", async () => {
      setRules([], [all("in", "allow")]);
      await guardNew(b.outer);
      await kernel.sweep();
      const accepted = segment.listen(b, 80);
      const socket = await segment.connect(a, b[4], 80);
      await once((await segment.connect(a, b[4], 80)).end(), "close");
      expect(lasting()).to.have.length(1);
      const fd = udpSocketIn(a.netns.path, a[4], 0);
      const target = Buffer.from(sockaddr(b[4], 0));
      for (let port = 1; port <= 40_000; port++) {
        target.writeUInt16BE(port, 2);
        sendTo(fd, target, 1, 0, target, target.length);
      }
      closeFd(fd);
      expect(await echo(await segment.connect(a, b[4], 80))).to.equal("ok");
      expect(lasting()).to.have.length(STAGES.unanswered.quota + 1);
      age("lasting", CONNECTION.expires, 86_400);
      await kernel.sweep();
      expect(lasting()).to.have.length(2);
      const used = (name) => readEntry(loaded.maps[name], u32(lasting()[0])).readBigInt64LE();
      expect(used("byProgram") + used("byAgent")).to.equal(2n);
      accepted[0].write("the server speaks first");
      await once(socket, "data");
    });
  });
});

describe("loading the program for policies, which blocks the agent", function () {
  this.timeout(120_000);
  const load = () => {
    const { maps, program } = loadPolicy(`loading ${process.pid}`);
    const info = readFileSync(`/proc/self/fdinfo/${program.fd}`, "utf8");
    for (const { fd } of [program, ...Object.values(maps)]) closeFd(fd);
    return Number(/verified_insns:\s*(\d+)/.exec(info)[1]);
  };

  it("takes the verifier few steps", () => expect(load()).to.be.below(150_000));

  it("succeeds while child processes keep ending", async () => {
    const child = spawn("sh", ["-c", "echo; while kill -CHLD $PPID; do sleep 0.005; done"]);
    try {
      await once(child.stdout, "data");
      expect(load).not.to.throw();
    } finally {
      child.kill();
    }
  });
});
