import { type ChildProcess, spawn } from "node:child_process";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { appendFileSync, copyFileSync, existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { type Fields, silentLogger } from "#base/log.ts";
import { freePort } from "#base/testing/free-port.ts";
import { createLogForwarder, forwardLog } from "#node-agent/containers/logs/forward-log.ts";
import { createLogSink, type LogSink } from "#node-agent/containers/logs/log-sink.ts";
import { rotate } from "#node-agent/containers/logs/rotate.ts";
import { Task } from "#proto/gen/types.ts";

const lineAt = (second: number, text: string) => `2026-01-01T00:00:0${second}.000000000+00:00 stdout F ${text}\n`;

const until = async (what: string, isTrue: () => boolean): Promise<void> => {
  for (const deadline = Date.now() + 120_000; !isTrue(); await new Promise((resolve) => setTimeout(resolve, 5)))
    if (Date.now() > deadline) throw new Error(`not in time: ${what}`);
};

describe("forwarding of logs", () => {
  let dir: string;
  let logPath: string;
  let ended: AbortController;
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "tswarm-forward-"));
    logPath = join(dir, "log");
    ended = new AbortController();
  });
  afterEach(() => {
    ended.abort();
    rmSync(dir, { recursive: true, force: true });
  });

  /** A receiver that is down while `isDown`. */
  const receiver = () => {
    const state = { lines: [] as string[], isDown: false, failures: 0 };
    const sink: LogSink = {
      inBatches: false,
      async send(lines) {
        if (state.isDown) {
          state.failures++;
          throw new Error("down");
        }
        state.lines.push(...lines.map(({ data }) => Buffer.from(data).toString()));
      },
      close: () => {},
    };
    return { state, options: { logPath, sink, ended: ended.signal, logger: silentLogger } };
  };

  it("repeats a line until the receiver has it, and ends with the log", async () => {
    const { state, options } = receiver();
    state.isDown = true;
    writeFileSync(logPath, lineAt(1, "one") + lineAt(1, "two"));
    const { done } = forwardLog(options);
    await until("a failure", () => state.failures > 1);
    state.isDown = false;
    appendFileSync(logPath, lineAt(2, "three"));
    await until("the last line", () => state.lines.length === 3);
    ended.abort();
    await done;
    expect(state.lines).to.deep.equal(["one", "two", "three"]);
  });

  it("skips a line that the receiver can never accept", async () => {
    const { state, options } = receiver();
    const { send } = options.sink;
    const sink: LogSink = {
      ...options.sink,
      send: async (lines) => {
        if (lines[0]!.data.toString() === "huge")
          throw Object.assign(new Error("message too long"), { code: "EMSGSIZE" });
        await send(lines);
      },
    };
    writeFileSync(logPath, lineAt(1, "one") + lineAt(2, "huge") + lineAt(3, "three"));
    ended.abort();
    await forwardLog({ ...options, sink }).done;
    expect(state.lines).to.deep.equal(["one", "three"]);
  });

  it("continues after the last line when the agent was restarted", async () => {
    const { state, options } = receiver();
    writeFileSync(logPath, lineAt(5, "one") + lineAt(5, "two"));
    const first = forwardLog(options);
    await until("two lines", () => state.lines.length === 2);
    first.stop();
    await first.done;
    // The same time again, and then the clock is set back.
    appendFileSync(logPath, lineAt(5, "three") + lineAt(6, "four") + lineAt(1, "five"));
    const second = forwardLog(options);
    await until("all lines", () => state.lines.length === 5);
    second.stop();
    expect(state.lines).to.deep.equal(["one", "two", "three", "four", "five"]);
  });

  /** Collects the warnings of a forwarder. */
  const collector = () => {
    const warnings: [string, Fields][] = [];
    const warn = (message: string, fields: Fields = {}) => void warnings.push([message, fields]);
    return { warnings, logger: { ...silentLogger, warn } };
  };
  const ROTATED_OUT = "log lines were rotated out before they could be forwarded";

  it("warns when rotation has overtaken it", async () => {
    const { state, options } = receiver();
    const { warnings, logger } = collector();
    state.isDown = true;
    // More than the forwarder reads ahead.
    writeFileSync(logPath, lineAt(1, "x".repeat(16_000)).repeat(10));
    const { stop } = forwardLog({ ...options, logger });
    await until("a failure", () => state.failures > 0);
    for (let n = 2; n < 6; n++) {
      await rotate({ path: logPath, files: 2, reopen: async () => writeFileSync(logPath, lineAt(n, String(n))) });
      // The forwarder notices each rotation before `setImmediate` calls back.
      await new Promise((resolve) => setTimeout(() => setImmediate(resolve), 50));
    }
    state.isDown = false;
    await until("the last line", () => state.lines.at(-1) === "5");
    stop();
    expect(state.lines.slice(9)).to.deep.equal(["x".repeat(16_000), "4", "5"]);
    const [message, fields] = warnings.at(-1)!;
    expect([message, fields.files]).to.deep.equal([ROTATED_OUT, 2]);
  });

  it("warns when lines were rotated out while the agent was restarted", async () => {
    const { state, options } = receiver();
    const { warnings, logger } = collector();
    writeFileSync(logPath, lineAt(1, "one"));
    const first = forwardLog(options);
    await until("a line", () => state.lines.length === 1);
    first.stop();
    writeFileSync(logPath, lineAt(3, "three"));
    const second = forwardLog({ ...options, logger });
    await until("the next line", () => state.lines.length === 2);
    second.stop();
    const sentUntil = "2026-01-01T00:00:01.000Z";
    expect(warnings).to.deep.equal([[ROTATED_OUT, { log: logPath, files: undefined, sentUntil }]]);
  });

  it("warns when it gives up the last lines of an ended container", async () => {
    const { state, options } = receiver();
    const { warnings, logger } = collector();
    state.isDown = true;
    writeFileSync(logPath, lineAt(1, "one"));
    ended.abort();
    const { setTimeout: original } = globalThis;
    // The minute until then takes 60 ms.
    globalThis.setTimeout = ((callback: () => void, ms: number) => original(callback, ms / 1_000)) as typeof setTimeout;
    const { done } = forwardLog({ ...options, logger });
    globalThis.setTimeout = original;
    await done;
    expect(warnings.at(-1)).to.deep.equal([
      "gave up forwarding the last log lines of an ended container",
      { log: logPath },
    ]);
  });

  it("splits long lines", async () => {
    const { state, options } = receiver();
    writeFileSync(logPath, lineAt(1, "x".repeat(40_000)));
    ended.abort();
    await forwardLog(options).done;
    expect(state.lines.map(({ length }) => length)).to.deep.equal([16_384, 16_384, 7_232]);
  });

  it("leaves time for the rest of the agent, however much the containers write", async () => {
    const { state, options } = receiver();
    ended.abort();
    writeFileSync(logPath, lineAt(1, "x").repeat(10_000));
    let before = 0;
    let most = 0;
    let isOver = false;
    const countInTurn = (): void => {
      most = Math.max(most, state.lines.length - before);
      before = state.lines.length;
      if (!isOver) setImmediate(countInTurn);
    };
    countInTurn();
    const logs = Array.from({ length: 5 }, (_, i) => {
      copyFileSync(logPath, `${logPath}${i}`);
      return forwardLog({ ...options, logPath: `${logPath}${i}` }).done;
    });
    await Promise.all(logs);
    isOver = true;
    expect(state.lines).to.have.length(50_000);
    // Each log may have read its first lines in the same turn.
    expect(most).to.be.at.most(1_000);
  });

  describe("to a receiver", () => {
    const taskWith = (driver: string, options: Record<string, string>) =>
      Task.fromPartial({ id: "t1", name: "web.1", spec: { container: { logging: { driver, options } } } });
    const forward = (driver: string, options: Record<string, string>): void => {
      writeFileSync(logPath, lineAt(1, "one") + lineAt(2, "two"));
      const forwarder = createLogForwarder("node1", silentLogger);
      forwarder.forward({ task: taskWith(driver, options), logPath, ended: ended.signal });
      close = () => forwarder.close();
    };
    let close: () => void;
    afterEach(() => close());

    const syslog = ["one", "two"].map((text, i) => `<30>1 2026-01-01T00:00:0${i + 1}.000Z node1 web.1 - - - ${text}`);

    it("over UDP", async () => {
      const socket = createSocket("udp4").bind(0, "127.0.0.1");
      await once(socket, "listening");
      const received: string[] = [];
      socket.on("message", (message) => received.push(message.toString()));
      forward("syslog", { "syslog-address": `udp://localhost:${socket.address().port}` });
      await until("two messages", () => received.length === 2);
      socket.close();
      expect(received).to.deep.equal(syslog);
    });

    it("over TCP, and connects again after the receiver was restarted", async () => {
      let received = "";
      const start = async (port: number): Promise<Server> => {
        const server = createServer((socket) =>
          socket.on("data", (data) => {
            received += data;
            // Like a receiver that ends.
            if (received.split("\n").length === 3) socket.destroy();
          }),
        ).listen(port, "127.0.0.1");
        await once(server, "listening");
        return server;
      };
      const port = await freePort();
      const server = await start(port);
      forward("syslog", { "syslog-address": `tcp://127.0.0.1:${port}` });
      await until("two messages", () => received.split("\n").length === 3);
      server.close();
      await once(server, "close");
      const again = await start(port);
      appendFileSync(logPath, lineAt(3, "after"));
      await until("the next message", () => received.includes("after"));
      again.close();
      expect(received.split("\n").slice(0, 2)).to.deep.equal(syslog);
    });

    it("that does not read can't prevent the end", async () => {
      const server = createServer((socket) => socket.pause()).listen(0, "127.0.0.1");
      await once(server, "listening");
      const { port } = server.address() as AddressInfo;
      const task = taskWith("syslog", { "syslog-address": `tcp://127.0.0.1:${port}` });
      // More than the buffers of both sockets hold.
      writeFileSync(logPath, lineAt(1, "x".repeat(16_000)).repeat(1_000));
      const sink = createLogSink(task, "node1")!;
      const { done, stop } = forwardLog({ logPath, sink, ended: ended.signal, logger: silentLogger });
      close = stop;
      const [socket] = await once(server, "connection");
      await new Promise((resolve) => setTimeout(resolve, 300));
      stop();
      await done;
      socket.destroy();
      server.close();
    });

    it("over a Unix socket", async () => {
      const path = join(dir, "socket");
      const script = `use IO::Socket::UNIX; $| = 1;
        my $s = IO::Socket::UNIX->new(Type => SOCK_DGRAM, Local => "${path}") or die; my $m;
        while (defined $s->recv($m, 65536)) { print "$m\\n" }`;
      const perl: ChildProcess = spawn("perl", ["-e", script], { stdio: ["ignore", "pipe", "inherit"] });
      let received = "";
      perl.stdout!.on("data", (data) => (received += data));
      await until("the socket", () => existsSync(path));
      forward("syslog", { "syslog-address": `unix://${path}`, tag: "{{.FullID}}", "syslog-facility": "local0" });
      await until("two messages", () => received.split("\n").length === 3);
      perl.kill();
      expect(received.replace(/>... .. ..:..:../g, ">")).to.equal("<134> t1: one\n<134> t1: two\n");
    });
  });
});
