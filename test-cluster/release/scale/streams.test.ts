// Checks backpressure: input, output and logs wait at their source when the receiver is slow. No process in between may
// buffer them.
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, exec, list, ROOT, startCluster } from "#test-cluster/e2e/fixture.ts";
import { type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";

const NAME = "tswslow";
const INPUT_BYTES = 300_000_000;
/**
 * The memory growth allowed for garbage that was not collected yet. When all of the input was buffered, it took 314
 * MiB; half of it took 190 MiB.
 */
const MAX_GROWTH_FLOWING = 150 << 20;
const EXEC_BYTES = 1_000_000_000;
const LOG_BYTES = 100_000_000;
/** Below the size of the log, which is the least that buffering all lines would take. */
const MAX_GROWTH_LOGS = 80 << 20;
/** A slow client reads portions of this size with pauses, about 50 MB/s. */
const PORTION_BYTES = 1 << 20;
const PORTION_MS = 20;
/** The memory growth allowed while no data flows. */
const MAX_GROWTH_IDLE = 40 << 20;

describe("streams with a slow receiver", () => {
  const dir = mkdtempSync(join(tmpdir(), "streams-"));
  const file = join(dir, "input");
  let cluster: TestCluster;
  const at = (...args: string[]) => tsctl(cluster.node("node1"), ...args);

  before(async () => {
    writeFileSync(file, "");
    truncateSync(file, INPUT_BYTES);
    cluster = await startCluster(NAME, 74, 2, 1);
    // Run on the node without a manager.
    at("run", "-d", "--name", "box", "--node", "node2", "localhost/tools:1", "sleep", "infinity");
    exec(cluster, "box", "true");
  });
  after(async () => {
    rmSync(dir, { recursive: true });
    await cluster?.down();
  });

  /**
   * The resident memory in bytes of tsctl, the agent it connects to, the manager, and the agent that runs the
   * container.
   */
  const memory = (child: ChildProcess): number[] =>
    [child.pid!, cluster.agentPid("node1"), cluster.managerPid("node1"), cluster.agentPid("node2")].map((pid) => {
      const rss = /^VmRSS:\s+(\d+) kB/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"));
      return Number(rss?.[1] ?? 0) * 1024;
    });
  /** Checks that the memory of these processes grows by less than `limit` while `goes()` returns true. */
  const expectMemoryBelow = async (
    child: ChildProcess,
    isRunning: () => boolean,
    limit: number,
    of = (growth: number[]): number[] => growth,
  ): Promise<void> => {
    const first = memory(child);
    const most = [...first];
    while (isRunning()) {
      memory(child).forEach((bytes, i) => {
        most[i] = Math.max(most[i]!, bytes);
      });
      await sleep(100);
    }
    const growth = most.map((bytes, i) => bytes - first[i]!);
    expect(Math.max(...of(growth)), `growth of tsctl, agent, manager, agent: ${growth}`).to.be.lessThan(limit);
    expect(list(cluster, "node1", "node", "ls").map((node) => node.Status)).to.deep.equal(["Ready", "Ready"]);
  };
  /** Starts tsctl. bin/tsctl is a script that replaces itself with the program, so the child's pid is that of tsctl. */
  const start = (stdin: number | "ignore", ...args: string[]) => {
    const child = spawn(join(ROOT, "bin/tsctl"), ["--host", `unix:${cluster.node("node1").socket}`, ...args], {
      stdio: [stdin, "pipe", "inherit"],
    });
    return { child, ended: once(child, "close") };
  };
  /** Waits until output has arrived, without reading it, and the buffers on its way are full. Until then, tsctl grows. */
  const begun = async (child: ChildProcess): Promise<void> => {
    await eventually("the output begins", 20_000, () => child.stdout!.readableLength > 0);
    await sleep(500);
  };
  const during = (ms: number) => {
    const until = Date.now() + ms;
    return () => Date.now() < until;
  };
  /** Reads the output in small portions with pauses, so that data is always waiting. */
  const readSlowly = (child: ChildProcess) => {
    const reader = { bytes: 0 };
    let portion = 0;
    const output = child.stdout!;
    output.on("data", (data: Buffer) => {
      reader.bytes += data.length;
      portion += data.length;
      if (portion < PORTION_BYTES) return;
      portion = 0;
      output.pause();
      setTimeout(() => output.resume(), PORTION_MS);
    });
    return reader;
  };
  /**
   * Reads `total` bytes slowly and checks that memory does not grow after the first fifth, so that no process keeps the
   * data.
   */
  const expectNoBuffering = async (child: ChildProcess, total: number, limit: number): Promise<void> => {
    const reader = readSlowly(child);
    const goesUntil = (bytes: number) => () => reader.bytes < bytes && child.exitCode === null;
    for (const goes = goesUntil(total / 5); goes();) await sleep(50);
    await expectMemoryBelow(child, goesUntil(total), limit);
    expect(reader.bytes).to.be.at.least(total);
  };
  const programEnded = (program: string) =>
    eventually(`${program} ends`, 10_000, () => {
      const script = `grep -lx ${program} /proc/[0-9]*/comm || true`;
      return exec(cluster, "box", "sh", "-c", script).trim() === "";
    });

  it("exec: doesn't buffer input for a program that reads late", async () => {
    const stdin = openSync(file, "r");
    const { child, ended } = start(stdin, "exec", "-i", "box", "sh", "-c", "sleep 2; wc -c");
    closeSync(stdin);
    let out = "";
    let over = false;
    child.stdout!.on("data", (data) => (out += data));
    void ended.then(() => (over = true));
    await sleep(500);
    // Skip tsctl here: it reads the whole file during this time, and V8 may leave that much garbage uncollected. Its
    // own test checks what it keeps.
    await expectMemoryBelow(
      child,
      () => !over && child.exitCode === null,
      MAX_GROWTH_FLOWING,
      ([, ...others]) => others,
    );
    await ended;
    expect(out.trim()).to.equal(String(INPUT_BYTES));
  });

  it("exec: ends the program when the client dies with unread input", async () => {
    const stdin = openSync(file, "r");
    const { child, ended } = start(stdin, "exec", "-i", "box", "sh", "-c", "echo begun; exec tail -f /dev/null");
    closeSync(stdin);
    await begun(child);
    await expectMemoryBelow(child, during(2_000), MAX_GROWTH_FLOWING);
    child.kill("SIGKILL");
    child.stdout!.resume();
    await ended;
    await programEnded("tail");
  });

  it("exec: doesn't buffer output for a client that doesn't read, and ends the program when the client dies", async () => {
    const { child, ended } = start("ignore", "exec", "box", "cat", "/dev/zero");
    await begun(child);
    await expectMemoryBelow(child, during(2_000), MAX_GROWTH_IDLE);
    child.kill("SIGKILL");
    child.stdout!.resume();
    await ended;
    await programEnded("cat");
  });

  it("exec: doesn't keep output that a slow client has read", async () => {
    const { child, ended } = start("ignore", "exec", "box", "head", "-c", String(EXEC_BYTES), "/dev/zero");
    await expectNoBuffering(child, EXEC_BYTES, MAX_GROWTH_FLOWING);
    await ended;
  });

  it("logs: doesn't keep lines that a slow client has read", async () => {
    at("run", "-d", "--name", "chatty", "--node", "node2", "localhost/tools:1", "yes", "x".repeat(1_000));
    try {
      const { child, ended } = start("ignore", "logs", "-f", "chatty");
      await expectNoBuffering(child, LOG_BYTES, MAX_GROWTH_LOGS);
      child.kill("SIGKILL");
      await ended;
    } finally {
      at("rm", "-f", "chatty");
    }
  });

  it("logs: doesn't buffer lines for a client that doesn't read", async () => {
    at("run", "-d", "--name", "talker", "--node", "node2", "localhost/tools:1", "yes", "x".repeat(1_000));
    try {
      const { child, ended } = start("ignore", "logs", "-f", "talker");
      await begun(child);
      await expectMemoryBelow(child, during(2_000), MAX_GROWTH_IDLE);
      child.kill("SIGKILL");
      child.stdout!.resume();
      await ended;
    } finally {
      at("rm", "-f", "talker");
    }
  });
});
