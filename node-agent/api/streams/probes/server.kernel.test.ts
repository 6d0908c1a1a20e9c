import { expect } from "chai";
import { closeFd } from "#base/linux/descriptors.ts";
import { libc } from "#base/linux/glibc.ts";
import { setOption } from "#base/linux/sockets.ts";
import { sockaddr, tcpListenerIn, tcpSocketIn, udpSocketIn } from "#net/kernel/sockets.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { listSockets, STATE } from "#net/probe/socket-diag.ts";
import { probeTcp } from "#net/probe/tcp.ts";
import { probeUdp } from "#net/probe/udp.ts";
import { examineSockets } from "#node-agent/api/streams/probes/server.ts";
import { Probe } from "#proto/gen/control.ts";
import { PortProtocol } from "#proto/gen/types.ts";

const IPPROTO_TCP = 6;
const TCP_DEFER_ACCEPT = 9;

describe("the report on a server that takes nothing from its sockets", () => {
  let netns: ScratchNetns;
  let fd: number;
  before(() => {
    netns = scratchNetns();
    netns.exec("ip", "link", "set", "lo", "up");
  });
  afterEach(() => closeFd(fd));
  after(() => netns.remove());

  const socketOn = async (port: number) => {
    const { server, error } = await examineSockets(
      { netnsPath: netns.path, pid: "self" },
      Probe.fromPartial({ port, timeoutMs: 100 }),
    );
    expect(server?.sockets, error).to.have.lengthOf(1);
    return server!.sockets[0]!;
  };

  it("shows a probe's connection in the queue, also with TCP_DEFER_ACCEPT", async () => {
    fd = tcpListenerIn(netns.path, "::", 80, 7);
    setOption(fd, IPPROTO_TCP, TCP_DEFER_ACCEPT, 30);
    await probeTcp(netns.path, {
      address: "::1",
      port: 80,
      timeoutMs: 60_000,
      httpPath: "",
      httpHost: "",
      hold: undefined,
    });
    const socket = await socketOn(80);
    expect(socket).to.include({ address: "::", v6Only: true, queued: 1, capacity: 7 });
    expect(socket.stalledMs).not.to.equal(0);
    expect(socket.processes.map(({ pid }) => pid)).to.include(process.pid);
  });

  it("shows waiting datagrams as ss does", async () => {
    fd = udpSocketIn(netns.path, "127.0.0.1", 81);
    await probeUdp(netns.path, "127.0.0.1", 81, 50);
    const { queued, capacity, stalledMs } = await socketOn(81);
    expect(netns.exec("ss", "-Hlnum")).to.include(`skmem:(r${queued},rb${capacity},`);
    expect(stalledMs).not.to.equal(0);
  });
});

describe("the report on a server with many connections", () => {
  const CONNECTIONS = 400;
  let netns: ScratchNetns;
  const fds: number[] = [];
  before(() => {
    netns = scratchNetns();
    netns.exec("ip", "link", "set", "lo", "up");
    fds.push(tcpListenerIn(netns.path, "0.0.0.0", 80, CONNECTIONS));
    const server = sockaddr("127.0.0.1", 80);
    for (let i = 0; i < CONNECTIONS; i++) {
      fds.push(tcpSocketIn(netns.path, "0.0.0.0"));
      libc.connect(fds.at(-1)!, server, server.length);
    }
  });
  after(() => {
    for (const fd of fds) closeFd(fd);
    netns.remove();
  });

  it("finds the listener without the tables of /proc, which have every connection", async () => {
    const { sockets } = await examineSockets({ netnsPath: netns.path, pid: "self" }, Probe.fromPartial({}));
    expect(sockets).to.deep.equal([{ protocol: PortProtocol.TCP, address: "", port: 80, remote: "" }]);
  });

  it("lets the agent work while it lists the connections", async () => {
    let hasWorked = false;
    setImmediate(() => (hasWorked = true));
    expect(await listSockets(netns.path, "tcp", [STATE.ESTABLISHED], 80)).to.have.lengthOf(CONNECTIONS);
    expect(hasWorked).to.equal(true);
  });
});
