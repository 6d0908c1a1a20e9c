import { createSocket, type Socket as UdpSocket } from "node:dgram";
import { readdirSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { PassThrough } from "node:stream";
import { expect } from "chai";
import { tcpListenerIn, udpSocketIn } from "#net/kernel/sockets.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { dropRules } from "#net/probe/drop-rules.ts";
import { probeLoss } from "#net/probe/loss.ts";
import { exchange } from "#net/probe/names/exchange.ts";
import { probePathMtu } from "#net/probe/path-mtu.ts";
import { probePing } from "#net/probe/ping.ts";
import { probeTcp, readPage } from "#net/probe/tcp.ts";
import { probeUdp } from "#net/probe/udp.ts";

const FAR = "192.0.2.2";
const FAR6 = "2001:db8::2";
/** For answers. */
const TIMEOUT_MS = 60_000;

describe("probes between two namespaces", () => {
  let near: ScratchNetns;
  let far: ScratchNetns;
  let server: Server;
  let answer: string;
  let udp: UdpSocket;

  before(async () => {
    near = scratchNetns();
    far = scratchNetns();
    near.exec("ip", "link", "add", "eth0", "type", "veth", "peer", "name", "eth0", "netns", far.path);
    for (const [netns, n] of [
      [near, 1],
      [far, 2],
    ] as const) {
      netns.exec("ip", "addr", "add", `192.0.2.${n}/24`, "dev", "eth0");
      netns.exec("ip", "addr", "add", `2001:db8::${n}/64`, "dev", "eth0", "nodad");
      for (const link of ["lo", "eth0"]) netns.exec("ip", "link", "set", link, "up");
    }
    near.exec("ip", "route", "add", "198.51.100.0/24", "via", FAR);
    server = createServer((socket) => {
      socket.on("error", () => {});
      socket.once("data", () => socket.end(answer));
    });
    server.listen({ fd: tcpListenerIn(far.path, "0.0.0.0", 80) });
    udp = createSocket("udp4").bind({ fd: udpSocketIn(far.path, FAR, 53) });
    // Answers each query with its own question and one address.
    udp.on("message", (query, { port, address }) => {
      const isA = query.at(-3) === 1;
      const reply = Buffer.concat([query, isA ? Buffer.from("c00c000100010000000500040a000007", "hex") : Buffer.of()]);
      reply[2] = 0x81;
      reply[7] = isA ? 1 : 0;
      udp.send(reply, port, address);
    });
  });
  after(() => {
    server.close();
    udp.close();
    near.remove();
    far.remove();
  });

  const tcp = (port: number, more: object = {}) =>
    probeTcp(near.path, {
      ...{ address: FAR, port, timeoutMs: TIMEOUT_MS, httpPath: "", httpHost: "far", hold: undefined },
      ...more,
    });
  const ping = (address: string, timeoutMs = TIMEOUT_MS) => probePing(near.path, address, timeoutMs);

  it("connect by TCP", async () => {
    const result = await tcp(80);
    expect(result).to.include({ outcome: "answered", httpStatus: 0 });
    expect(result.client).to.match(/^192\.0\.2\.1:\d+$/);
    expect(result.rttUs).to.be.greaterThan(0);
    expect((await tcp(81)).outcome).to.equal("refused");
    expect((await tcp(80, { address: "203.0.113.1" })).outcome).to.equal("unreachable");
  });

  it("report the status of an HTTP server, and 0 for other servers", async () => {
    answer = "HTTP/1.1 404 Not Found\r\n\r\n";
    expect((await tcp(80, { httpPath: "/" })).httpStatus).to.equal(404);
    answer = "220 mail\r\n";
    expect((await tcp(80, { httpPath: "/" })).httpStatus).to.equal(0);
  });

  it("notice that a server closes the connection within a page", async () => {
    const asking = { httpPath: "/", dialogue: { listenMs: 0, host: "", tunnel: false } };
    answer = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nab";
    expect((await tcp(80, asking)).page).to.include({ missing: 3 });
    answer = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n";
    expect((await tcp(80, asking)).page).to.include({ bodyFault: "ended" });
  });

  it("call a body stalled only if nothing has arrived for a while", async () => {
    const faultAfter = async (bytes: number) => {
      const body = new PassThrough();
      const timer = setInterval(() => bytes > 0 && body.write("x".repeat(bytes)), 20);
      const head = Buffer.from("HTTP/1.1 200 OK\r\nContent-Length: 5000000\r\n\r\n");
      return (await readPage(body as never, head, 1_200).finally(() => clearInterval(timer))).bodyFault;
    };
    expect(await Promise.all([faultAfter(0), faultAfter(1)])).to.deep.equal(["stalled", undefined]);
  });

  it("tell other data, an interim answer and no answer apart", async () => {
    for (const [text, reply] of [
      ["220", "data"],
      ["HTTP/1.1 103 Early Hints\r\n\r\n", "silent"],
      ["", "closed"],
    ] as const) {
      answer = text;
      expect((await tcp(80, { httpPath: "/" })).reply, text).to.equal(reply);
    }
  });

  it("don't read what a server sends on a connection that is kept open", async () => {
    let sent = 0;
    const endless = createServer((socket) => {
      const send = (): void => {
        do sent++;
        while (socket.write("\n".repeat(1 << 16)));
      };
      socket.on("error", () => {}).on("drain", send);
      send();
    }).listen({ fd: tcpListenerIn(far.path, "0.0.0.0", 82) });
    const controller = new AbortController();
    expect((await tcp(82, { httpPath: "/", hold: controller.signal })).outcome).to.equal("answered");
    // The buffers of the kernel become full, then nothing more is sent.
    for (let last = -1, same = 0; same < 5; same = last === sent ? same + 1 : 0) {
      last = sent;
      expect(sent).to.be.below(1_000);
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
    controller.abort();
    endless.close();
  });

  it("send datagrams", async () => {
    expect((await probeUdp(near.path, FAR, 53, TIMEOUT_MS)).outcome).to.equal("answered");
    expect((await probeUdp(near.path, FAR, 54, TIMEOUT_MS)).outcome).to.equal("refused");
  });

  it("ping, and find the largest packet that arrives", async () => {
    for (const address of [FAR, FAR6]) {
      expect((await ping(address)).outcome).to.equal("answered");
      expect(await probePathMtu(near.path, address, 5_000)).to.include({ outcome: "answered", bytes: 1_500 });
    }
    expect((await ping("203.0.113.1")).outcome).to.equal("unreachable");
    // The other end drops packets that are larger than its own MTU, without an error.
    far.exec("ip", "link", "set", "eth0", "mtu", "1387");
    expect((await ping(FAR)).outcome).to.equal("answered");
    // The kernel leaves room for a VLAN tag.
    const found = { outcome: "timeout", bytes: 1_387 + 4, mtu: 1_500 };
    expect(await probePathMtu(near.path, FAR, 5_000)).to.deep.equal(found);
    far.exec("ip", "link", "set", "eth0", "mtu", "1500");
  });

  it("count lost packets", async () => {
    expect(await probeLoss(near.path, FAR, TIMEOUT_MS)).to.deep.equal({ outcome: "answered", lost: 0 });
    const third = "chain in { type filter hook input priority 0; icmp type echo-request numgen inc mod 4 0 drop; }";
    far.exec("nft", `table ip lossy { ${third}; }`);
    expect(await probeLoss(near.path, FAR, 200)).to.deep.equal({ outcome: "answered", lost: 25 });
    far.exec("nft", "delete table ip lossy");
  });

  it("read an answer that has arrived while the process was busy for too long", async () => {
    const result = ping(FAR, 100);
    for (const end = performance.now() + 1_000; performance.now() < end;);
    expect((await result).outcome).to.equal("answered");
  });

  it("record what became of a DNS query", async () => {
    const ask = (server: string, tcp = false) =>
      exchange({ netnsPath: near.path }, { server, name: "web", type: "A", tcp }, TIMEOUT_MS);
    expect(await ask(FAR)).to.deep.include({ rcode: "NOERROR", addresses: ["10.0.0.7"] });
    expect((await ask(FAR, true)).outcome).to.equal("refused");
    expect((await ask("203.0.113.1")).outcome).to.equal("unreachable");
  });

  it("send from a chosen port", async () => {
    expect((await tcp(80, { sourcePort: 20_001 })).client).to.equal("192.0.2.1:20001");
    expect((await probeUdp(near.path, FAR, 53, TIMEOUT_MS, { sourcePort: 20_002 })).client).to.equal("192.0.2.1:20002");
  });

  it("meet the routes and rules for their user", async () => {
    near.exec("ip", "rule", "add", "uidrange", "1000-1000", "prohibit");
    near.exec("nft", "table ip users { chain out { type filter hook output priority 0; meta skuid 1001 drop; }; }");
    expect((await tcp(80, { owner: { uid: 1_000, gid: 0 } })).errno).to.equal("EACCES");
    expect((await probeUdp(near.path, FAR, 53, TIMEOUT_MS, { owner: { uid: 1_001, gid: 0 } })).errno).to.equal("EPERM");
    expect((await tcp(80)).outcome).to.equal("answered");
    near.exec("nft", "delete table ip users");
  });

  it("tell rules of the sender from those of the receiver", async () => {
    const table = "table ip filter { chain out { type filter hook output priority 0; ip daddr 192.0.2.2 drop; }; }";
    near.exec("nft", table);
    expect((await ping(FAR)).outcome).to.equal("blocked");
    expect(dropRules(near.exec("nft", "list", "ruleset"))).to.deep.equal([
      "chain out of table ip filter: ip daddr 192.0.2.2 drop",
    ]);
    near.exec("nft", "delete table ip filter");
    far.exec("nft", "table ip filter { chain in { type filter hook input priority 0; policy drop; }; }");
    expect((await ping(FAR, 300)).outcome).to.equal("timeout");
    expect((await tcp(80, { timeoutMs: 300 })).outcome).to.equal("timeout");
    expect(dropRules(far.exec("nft", "list", "ruleset"))).to.deep.equal(["chain in of table ip filter: policy drop"]);
    far.exec("nft", "delete table ip filter");
  });

  it("leave no descriptors open, also when hundreds run at once", async () => {
    const open = () => readdirSync("/proc/self/fd").length;
    const before = open();
    const results = await Promise.all(
      Array.from({ length: 300 }, (_, i) => [
        tcp(80 + (i % 2)),
        ping(FAR),
        probeUdp(near.path, FAR, 53, TIMEOUT_MS),
      ]).flat(),
    );
    expect(results.filter(({ outcome }) => outcome === "answered")).to.have.lengthOf(750);
    for (let i = 0; i < 100 && open() > before + 2; i++) await new Promise((resolve) => setTimeout(resolve, 20));
    expect(open()).to.be.at.most(before + 2);
    expect(near.exec("cat", "/proc/net/raw").trim().split("\n")).to.have.lengthOf(1);
  });
});
