import { type ChildProcess, spawn } from "node:child_process";
import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type Server, type Socket } from "node:net";
import { join } from "node:path";
import { expect } from "chai";
import { tcpListenerIn } from "#net/kernel/sockets.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";

const PORT = 5140;
const text = (n: number): string => `line ${n}.`;

describe("forwarding of logs over TCP", () => {
  let host: ScratchNetns;
  let dir: string;
  let server: Server;
  let agent: ChildProcess;
  let connections: Socket[];
  let received: string;
  let warnings: string;
  let written: number;
  beforeEach(() => {
    host = scratchNetns();
    host.exec("ip", "link", "set", "lo", "up");
    dir = mkdtempSync("/tmp/tswarm-tcp-");
    connections = [];
    received = "";
    written = 0;
    server = createServer((socket) => {
      connections.push(socket);
      socket.on("data", (data) => (received += data)).on("error", () => {});
    }).listen({ fd: tcpListenerIn(host.path, "127.0.0.1", PORT) });
    writeFileSync(join(dir, "log"), "");
    const script = `
      import { silentLogger } from "#base/log.ts";
      import { forwardLog } from "#node-agent/containers/logs/forward-log.ts";
      import { createLogSink } from "#node-agent/containers/logs/log-sink.ts";
      const logger = { ...silentLogger, warn: (message) => console.log(message) };
      const options = { "syslog-address": "tcp://127.0.0.1:${PORT}" };
      const task = { id: "t1", name: "web.1", spec: { container: { labels: {}, env: {}, image: "", imageDigest: "",
        logging: { driver: "syslog", options } } } };
      const ended = new AbortController().signal;
      forwardLog({ logPath: "${dir}/log", sink: createLogSink(task, "node1"), ended, logger });
      setInterval(() => {}, 1000);`;
    const node = [process.execPath, "--input-type=module", "-e", script];
    agent = spawn("ip", ["netns", "exec", host.name, ...node], { stdio: ["ignore", "pipe", "inherit"] });
    warnings = "";
    agent.stdout!.on("data", (data) => (warnings += data));
  });
  afterEach(() => {
    agent.kill();
    for (const socket of connections) socket.destroy();
    server.close();
    host.remove();
    rmSync(dir, { recursive: true, force: true });
  });

  const write = (padding = "") => {
    const line = `2026-01-01T00:00:00.000000000+00:00 stdout F ${text(++written)}${padding}\n`;
    appendFileSync(join(dir, "log"), line);
  };
  const until = async (isTrue: () => boolean): Promise<void> => {
    while (!isTrue()) await new Promise((resolve) => setTimeout(resolve, 20));
  };
  const receivedNumbers = () => [...received.matchAll(/line (\d+)\./g)].map(([, n]) => Number(n));
  const writtenNumbers = () => Array.from({ length: written }, (_, i) => i + 1);

  it("sends lines again when a firewall has silently dropped their connection", async () => {
    write();
    await until(() => received.includes(text(1)));
    const { remotePort } = connections[0]!;
    host.exec("nft", "add table ip firewall; add chain ip firewall input { type filter hook input priority 0; }");
    host.exec("nft", `add rule ip firewall input tcp sport ${remotePort} drop`);
    for (let i = 0; i < 100; i++) {
      write();
      await new Promise((resolve) => setTimeout(resolve, 10));
    }
    await until(() => received.includes(text(written)));
    expect([...new Set(receivedNumbers())]).to.deep.equal(writtenNumbers());
  });

  it("warns when the receiver does not read, and keeps the connection", async () => {
    write();
    await until(() => received.includes(text(1)));
    connections[0]!.pause();
    // More than the buffers of both sockets hold.
    for (let i = 0; i < 500; i++) write("x".repeat(10_000));
    await until(() => warnings !== "");
    connections[0]!.resume();
    await until(() => received.includes(text(written)));
    expect(receivedNumbers()).to.deep.equal(writtenNumbers());
    expect(connections).to.have.length(1);
    expect(warnings).to.equal("the log receiver accepts no lines, waiting\n");
  });
});
