import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { expect } from "chai";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { containerSockets } from "#node-agent/tasks/reconcile/container-sockets.ts";

/** Prints "ready" when it listens, and the number of its connections whenever that changes. */
const SERVER = `
let count = 0;
const server = require("node:net").createServer((s) => {
  console.log(++count);
  s.resume().on("error", () => {}).on("close", () => console.log(--count));
});
process.stdin.once("data", () => server.listen(80, "::", () => console.log("ready")));
`;
const CLIENT = `require("node:net").connect(80, process.argv[1]).on("error", () => {})`;

describe("container sockets", () => {
  let netns: ScratchNetns;
  const children: ChildProcess[] = [];
  beforeEach(() => {
    netns = scratchNetns();
    netns.exec("ip", "link", "set", "lo", "up");
    netns.exec("ip", "link", "add", "eth0", "up", "type", "bridge");
    netns.exec("ip", "addr", "add", "10.9.9.1/24", "dev", "eth0");
    netns.exec("ip", "addr", "add", "fd09::1/64", "dev", "eth0", "nodad");
  });
  afterEach(() => {
    for (const child of children.splice(0)) child.kill("SIGKILL");
    netns.remove();
  });
  const start = (script: string, ...args: string[]) => {
    const child = spawn("nsenter", [`--net=${netns.path}`, process.execPath, "-e", script, ...args]);
    children.push(child);
    return child;
  };

  it("show whether the container listens, and how many clients are connected from outside", async () => {
    const server = start(SERVER);
    const nextLine = async () => String((await once(server.stdout!, "data"))[0]).trim();
    const pid = server.pid!;
    const ports = ["80/tcp", "443/tcp", "80/udp"];
    expect(await containerSockets.listening(pid, ports)).to.eql([]);
    // A real container also has the socket of the agent's DNS server, which listens on a loopback address.
    const dnsServer = start(`require("node:net").createServer().listen(53, "127.0.0.1", () => console.log("ready"))`);
    await once(dnsServer.stdout!, "data");
    server.stdin!.write("listen\n");
    expect(await nextLine()).to.equal("ready");
    expect(await containerSockets.listening(pid, ports)).to.eql(["80/tcp"]);
    const udpServer = start(`require("node:dgram").createSocket("udp4").bind(443, () => console.log("ready"))`);
    await once(udpServer.stdout!, "data");
    expect(await containerSockets.listening(pid, ["443/tcp", "53/tcp", "443/udp"])).to.eql(["443/udp"]);
    expect(await containerSockets.connections(pid)).to.equal(0);
    const clients = [];
    for (const [i, address] of ["10.9.9.1", "fd09::1", "127.0.0.1", "::1"].entries()) {
      clients.push(start(CLIENT, address));
      expect(await nextLine()).to.equal(String(i + 1));
    }
    expect(await containerSockets.connections(pid)).to.equal(2);
    const counts = ["10.9.9.1", "fd09::1", "10.9.9.2"].map((address) => containerSockets.connections(pid, [address]));
    expect(await Promise.all(counts)).to.eql([1, 1, 0]);
    clients[0]!.kill("SIGKILL");
    expect(await nextLine()).to.equal("3");
    expect(await containerSockets.connections(pid)).to.equal(1);
    for (const child of children) child.kill("SIGKILL");
    await once(server, "close");
    expect(await containerSockets.connections(pid)).to.equal(0);
  });
});
