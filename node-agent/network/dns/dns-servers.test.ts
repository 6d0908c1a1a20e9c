import { execFile } from "node:child_process";
import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect } from "chai";
import { decode, encode } from "dns-packet";
import { silentLogger } from "#base/log.ts";
import { realClock, systemRandom } from "#base/node/system.ts";
import { Forwarder } from "#net/dns/forwarder.ts";
import { framed } from "#net/dns/upstream.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";
import { tcpListenerIn, udpSocketIn } from "#net/kernel/sockets.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import { createDnsServers, type DnsServers } from "#node-agent/network/dns/dns-servers.ts";
import { handOver, takeOver } from "#node-agent/network/dns/handover.ts";
import { Network, Task } from "#proto/gen/types.ts";

const task = Task.fromPartial({ id: "t", attachments: [{ networkId: "n" }] });

describe("DNS server of a container", () => {
  let ns: ScratchNetns;
  let forwarder: Forwarder;
  let dnsServers: DnsServers;

  beforeEach(() => {
    ns = scratchNetns();
    const rtnl = Rtnl.open(ns.path);
    rtnl.linkSet("lo", { up: true });
    rtnl.close();
    forwarder = new Forwarder({ upstreams: [], clock: realClock, timeoutMs: 100 });
    dnsServers = createDnsServers({
      netnsPath: () => ns.path,
      forwarder,
      random: systemRandom,
      logger: silentLogger,
      view: emptyView,
    });
  });
  afterEach(async () => {
    await dnsServers.stopAll();
    forwarder.close();
    ns.remove();
  });

  it("is started only once", async () => {
    await Promise.all([dnsServers.serve(task), dnsServers.serve(task)]);
    await dnsServers.serve(task);
  });

  it("stops with its task, also while it is starting, and releases its address", async () => {
    const started = dnsServers.serve(task);
    await dnsServers.stop(task.id);
    await started;
    dnsServers.update({ ...emptyView, networks: new Map() });
    await dnsServers.serve(task);
    await dnsServers.stop(task.id);
    await dnsServers.serve(task);
  });

  it("answers a query that has arrived between two agents", async () => {
    const dir = mkdtempSync(join(tmpdir(), "tswarm-handover-"));
    const path = join(dir, "sockets.json");
    const client = createSocket("udp4");
    try {
      await dnsServers.serve(task);
      handOver(path, dnsServers.sockets());
      await dnsServers.stopAll();

      client.bind({ fd: udpSocketIn(ns.path, "127.0.0.1", 0) });
      await new Promise<void>((connected) => client.connect(53, "127.0.0.11", connected));
      // Rejects with ECONNREFUSED if the port is closed.
      const answered = once(client, "message");
      const query = encode({ id: 77, type: "query", questions: [{ type: "A", name: "web" }] });
      await new Promise((sent) => client.send(query, sent));

      const options = { netnsPath: () => ns.path, forwarder, random: systemRandom, logger: silentLogger };
      dnsServers = createDnsServers({ ...options, view: emptyView, inherited: takeOver(path) });
      const [[answer]] = await Promise.all([answered, dnsServers.serve(task)]);
      expect(decode(answer).id).to.equal(77);
      expect(takeOver(path).size).to.equal(0);
    } finally {
      client.close();
      rmSync(dir, { recursive: true });
    }
  });

  it("closes an inherited socket when its task is removed", async () => {
    const inherited = new Map([[task.id, udpSocketIn(ns.path, "127.0.0.11", 53)]]);
    const options = { netnsPath: () => ns.path, forwarder, random: systemRandom, logger: silentLogger };
    await dnsServers.stopAll();
    dnsServers = createDnsServers({ ...options, view: emptyView, inherited });
    await dnsServers.stop(task.id);
    expect(ns.exec("cat", "/proc/net/udp")).to.not.include("0B00007F:0035");
  });

  it("is started later if the first attempt fails", async () => {
    const other = scratchNetns();
    let path = `${other.path}-not-there`;
    const options = { netnsPath: () => path, forwarder, random: systemRandom, logger: silentLogger };
    const late = createDnsServers({ ...options, view: emptyView });
    const error = await late.serve(task).catch((e: Error) => e);
    expect(error)
      .to.have.property("message")
      .that.matches(/ENOENT/);
    expect(late.problems()[0])
      .to.include({ taskId: task.id })
      .and.to.have.property("text")
      .that.matches(/ENOENT/);
    path = other.path;
    const isServed = () => other.exec("cat", "/proc/net/udp").includes("0B00007F:0035");
    while (!isServed()) await new Promise((resolve) => setTimeout(resolve, 50));
    expect(late.problems()).to.deep.equal([]);
    await late.stop(task.id);
    expect(isServed()).to.equal(false);
    await late.stopAll();
    other.remove();
  });

  describe("with external names", () => {
    let resolver: { udp: Socket; tcp: Server };
    let ask: (name: string) => Promise<string>;

    beforeEach(async () => {
      const udp = createSocket("udp4");
      udp.on("message", (m: Buffer, from) => {
        const { id, questions } = decode(m);
        const { name } = questions![0]!;
        // Truncate answers for names that start with "big", so that the client repeats the query over TCP.
        const flags = name.startsWith("big") ? 0x0200 : 0;
        const answers = [{ type: "A", name, ttl: 60, data: "192.0.2.1" } as const];
        udp.send(encode({ type: "response", id: id!, flags, questions: questions!, answers }), from.port, from.address);
      });
      const tcp = createServer((socket) => {
        socket.on("data", (chunk) => {
          const { id, questions } = decode(chunk.subarray(2));
          const answers = [{ type: "A", name: questions![0]!.name, ttl: 60, data: "192.0.2.2" } as const];
          socket.write(framed(encode({ type: "response", id: id!, questions: questions!, answers })));
        });
        socket.on("error", () => {});
      });
      await new Promise<void>((done) => udp.bind({ fd: udpSocketIn(ns.path, "127.0.0.1", 53) }, () => done()));
      await new Promise<void>((done) => tcp.listen({ fd: tcpListenerIn(ns.path, "127.0.0.1", 53) }, () => done()));
      resolver = { udp, tcp };
      ask = async (name) => {
        const dig = ["dig", "@127.0.0.11", "+tries=1", "+time=15", name];
        const { stdout } = await promisify(execFile)("ip", ["netns", "exec", ns.name, ...dig]);
        const address = /\d\s+IN\s+A\s+(\S+)/.exec(stdout)?.[1];
        return address ?? /status: (\w+)/.exec(stdout)![1]!;
      };
    });
    afterEach(async () => {
      await new Promise<void>((done) => resolver.udp.close(() => done()));
      await new Promise((done) => resolver.tcp.close(done));
    });

    const internal = {
      ...emptyView,
      networks: new Map([["n", Network.fromPartial({ id: "n", spec: { internal: true } })]]),
    };
    const taskWith = (container: { dns?: string[]; dnsOptions?: string[] }) =>
      Task.fromPartial({ ...task, spec: { container } });

    it("queries the task's own resolvers from the container over UDP and TCP, also on internal networks", async () => {
      dnsServers.update(internal);
      await dnsServers.serve(taskWith({ dns: ["127.0.0.1"] }));
      expect(await ask("example.test")).to.equal("192.0.2.1");
      expect(await ask("big.example.test")).to.equal("192.0.2.2");
    });

    it("queries the host's resolvers by default, but none on internal networks", async () => {
      await dnsServers.serve(taskWith({}));
      // The host has no resolvers in this test.
      expect(await ask("example.test")).to.equal("SERVFAIL");
      dnsServers.update(internal);
      expect(await ask("example.test")).to.equal("NXDOMAIN");
    });

    it("forwards names without a dot, unless the client uses its search domains because of ndots", async () => {
      await dnsServers.serve(taskWith({ dns: ["127.0.0.1"] }));
      expect(await ask("intranet")).to.equal("192.0.2.1");
      await dnsServers.stop(task.id);
      await dnsServers.serve(taskWith({ dns: ["127.0.0.1"], dnsOptions: ["ndots:1"] }));
      expect(await ask("intranet")).to.equal("NXDOMAIN");
      expect(await ask("example.test")).to.equal("192.0.2.1");
    });

    it("counts the queries of all containers by outcome", async () => {
      await dnsServers.serve(taskWith({ dns: ["127.0.0.1"] }));
      await ask("example.test");
      await dnsServers.stop(task.id);
      await dnsServers.serve(taskWith({}));
      await ask("example.test");
      dnsServers.update(internal);
      await ask("example.test");
      const expected = { answered: 0, forwarded: 1, not_found: 1, failed: 1, refused: 0, denied: 0 };
      expect(dnsServers.queries()).to.deep.equal(expected);
    });
  });
});
