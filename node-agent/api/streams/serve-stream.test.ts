import { once } from "node:events";
import { appendFileSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PassThrough, Readable } from "node:stream";
import type { Client } from "@grpc/grpc-js";
import { expect } from "chai";
import { fieldError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { realClock } from "#base/node/system.ts";
import { createQueue } from "#base/queue.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { checkJoinedTunnel } from "#client/joined-tunnel.ts";
import { startTestManager, type TestManager } from "#control-plane/manager/testing/manager.ts";
import { putNode } from "#control-plane/state/testing/reported-records.ts";
import { serveStream } from "#node-agent/api/streams/serve-stream.ts";
import type { Prober } from "#node-agent/api/streams/stream-context.ts";
import { dispatcherOf } from "#node-agent/cluster/membership/current-membership.ts";
import { testJoinedOverlays } from "#node-agent/cluster/membership/joined-overlays.ts";
import { type Session, startSession } from "#node-agent/cluster/session/session.ts";
import type { ExecHandle, Runtime } from "#node-agent/containers/runtime/runtime.ts";
import type { Doctor } from "#node-agent/network/reconciler/doctor.ts";
import type { DiskOptions } from "#node-agent/reports/usage/disk.ts";
import { createMeter } from "#node-agent/reports/usage/meter.ts";
import type { ImageStore } from "#node-agent/storage/images/store.ts";
import { openVolumes } from "#node-agent/storage/volumes/volumes.ts";
import type { TaskRunner } from "#node-agent/tasks/reconcile/task-runner.ts";
import {
  ControlDefinition,
  DoctorRequest,
  type DoctorResponse,
  ExecInput,
  type Filter,
  Finding,
  LogsRequest,
  ProbeRequest,
  ProbeResult,
  StatsRequest,
} from "#proto/gen/control.ts";
import { DispatcherDefinition } from "#proto/gen/dispatcher.ts";
import { JoinResponse } from "#proto/gen/node.ts";
import { Node, NodeDescription, NodeState, Service, ServiceSpec, Task, TaskState } from "#proto/gen/types.ts";
import { createClient, openChannel, type RpcClient } from "#proto/rpc/client.ts";
import { clientCredentials } from "#proto/rpc/security.ts";

/** A TCP proxy to `address`. After `cut` it closes all connections, including new ones, until `mend`. */
const startCable = async (address: string) => {
  const sockets = new Set<Socket>();
  let isCut = false;
  const server = createServer((near) => {
    if (isCut) {
      near.destroy();
      return;
    }
    const far = connect(Number(address.split(":")[1]), address.split(":")[0]);
    near.pipe(far).pipe(near);
    for (const [socket, other] of [
      [near, far],
      [far, near],
    ] as const)
      sockets.add(socket.on("error", () => {}).on("close", () => other.destroy()));
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const cut = (): void => {
    isCut = true;
    for (const socket of sockets) socket.destroy();
    sockets.clear();
  };
  return {
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    cut,
    mend: () => void (isCut = false),
    close() {
      cut();
      server.close();
    },
  };
};

const until = async (what: string, done: () => boolean): Promise<void> => {
  for (let i = 0; !done(); i++) {
    if (i > 10_000) throw new Error(`timed out waiting for: ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
};

describe("logs and exec from client to container", () => {
  let dir: string;
  let manager: TestManager;
  let session: Session;
  let startAgent: (address: string) => Promise<void>;
  let control: RpcClient<ControlDefinition>;
  /** Number of streams that the agent is serving. */
  let serving = 0;
  let failures: unknown[] = [];
  let opened: (() => void) | undefined;
  let killed: number;
  let hasView = false;
  let handle: { stdin: PassThrough; stdout: PassThrough; stderr: PassThrough; exit: PromiseWithResolvers<number> };

  let exit: PromiseWithResolvers<void>;
  const runtime = {
    wait: () => exit.promise,
    async exec(): Promise<ExecHandle> {
      handle = {
        stdin: new PassThrough(),
        stdout: new PassThrough(),
        stderr: new PassThrough(),
        exit: Promise.withResolvers<number>(),
      };
      opened?.();
      const end = (code: number) => {
        handle.stdout.end();
        handle.stderr.end();
        handle.exit.resolve(code);
      };
      handle.stdin.once("end", () => end(0));
      return {
        ...handle,
        exit: handle.exit.promise,
        resize: () => {},
        pid: async () => 0,
        isRunning: async () => true,
        kill: () => {
          killed++;
          end(137);
        },
      };
    },
  } as unknown as Runtime;
  const logOf = (id: string) => join(dir, id);
  let ended: AbortController;
  const tasks = {
    get: (id: string) =>
      id.startsWith("t")
        ? { task: Task.fromPartial({ id, spec: { container: {} } }), logPath: logOf(id), pid: 1, ended: ended.signal }
        : undefined,
  } as unknown as TaskRunner;

  const finding = (object: string): Finding => Finding.fromPartial({ kind: "link", object, problem: "missing" });
  let reportRepair: (findings: readonly Finding[]) => void = () => {};
  const doctor: Pick<Doctor, "examine" | "follow"> = {
    async examine({ repair, overlays }) {
      const closed = Finding.fromPartial({
        kind: "firewall",
        traffic: "overlay",
        outcome: "open",
        action: "run `this`",
      });
      return {
        findings: repair ? [] : [finding("seen"), ...(overlays && hasView ? [closed] : [])],
        checked: 7,
        durationUs: 1,
      };
    },
    follow(callback) {
      reportRepair = callback;
      return () => void (reportRepair = () => {});
    },
  };

  const prober: Prober = {
    async serve({ probes, hold }, out, signal) {
      for (const [index, { target }] of probes.entries())
        out.push({
          frame: { $case: "probe", value: ProbeResult.fromPartial({ index, outcome: "answered", error: target }) },
        });
      while (hold && !signal.aborted) await new Promise((resolve) => setTimeout(resolve, 5));
    },
  };

  const user = Task.fromPartial({
    name: "db.1",
    spec: { container: { mounts: [{ type: "volume", source: "used", target: "/data" }] } },
  });
  const images = {
    save: async ([digest]: readonly string[]) => Readable.from([Buffer.from(`${digest} `), Buffer.alloc(600_000, "x")]),
  } as unknown as ImageStore;
  const registry = {
    describe: async (image: string) => {
      if (image === "web:1") return { digest: "sha256:1" };
      throw fieldError("not_found", "image", `${image}: manifest unknown`, "Check the name");
    },
  };
  const volumes = () =>
    openVolumes({
      dir: join(dir, "volumes"),
      runDir: join(dir, "run"),
      tasks: () => [user],
      hasEnded: () => false,
      onChange: () => {},
      logger: silentLogger,
    });

  beforeEach(async () => {
    dir = mkdtempSync(join(tmpdir(), "logs-"));
    killed = 0;
    serving = 0;
    failures = [];
    ended = new AbortController();
    manager = await startTestManager();
    const credentials = clientCredentials(await manager.identity("w1", "worker"));
    startAgent = async (address) => {
      let accepted = false;
      hasView = false;
      session = startSession({
        clock: realClock,
        random: seededRandom(2),
        logger: silentLogger,
        addr: "192.0.2.2",
        managers: () => [address],
        dial: (to) => openChannel(to, credentials),
        description: async () => NodeDescription.fromPartial({ hostname: "beta" }),
        statuses: () => [],
        onAccepted: () => void (accepted = true),
        onAssignments(_, applied) {
          hasView = true;
          applied();
        },
        onManagers: () => {},
        onRemoved: () => {},
        onStream(request, channel: Client) {
          serving++;
          const meter = createMeter({ tasks, tasksDir: dir, runtime, clock: realClock, logger: silentLogger });
          const flowMeter = { serve: async () => {} };
          const volumeReports = { recorded: async () => {} };
          const parts = {
            tasks,
            runtime,
            doctor,
            volumes: volumes(),
            volumeReports,
            prober,
            images,
            registry,
            meter,
            flowMeter,
          };
          const context = { nodeId: () => "w1", ...parts, disk: {} as DiskOptions };
          serveStream(request, channel, context)
            .catch((error) => failures.push(error))
            .finally(() => serving--);
        },
      });
      await until("a session", () => accepted);
    };
    await startAgent(manager.address);
    control = createClient(ControlDefinition, manager.dial(await manager.identity("m1", "manager")));
    await manager.replicated.write((tx) => {
      for (const [id, nodeId] of [
        ["t1", "w1"],
        ["t2", "w1"],
        ["lost", "m1"],
      ] as const)
        tx.put(
          "task",
          Task.fromPartial({
            id,
            nodeId,
            name: id,
            slot: 1,
            desiredState: TaskState.TASK_RUNNING,
            status: { state: TaskState.TASK_RUNNING },
          }),
        );
    });
  });
  afterEach(() => {
    session.stop();
    manager.close();
    rmSync(dir, { recursive: true });
    expect(failures).to.deep.equal([]);
  });

  const line = (text: string) => `2026-01-01T00:00:00.000000000+00:00 stdout F ${text}\n`;
  const logs = (ref: string, more: Partial<LogsRequest> = {}, signal?: AbortSignal) =>
    control.logs(
      LogsRequest.fromPartial({ ref, tail: -1, stdout: true, stderr: true, ...more }),
      signal ? { signal } : {},
    );
  const exec = (inputs: AsyncIterable<ExecInput>, signal?: AbortSignal) =>
    control.exec(inputs, signal ? { signal } : {});
  const start = (ref: string, stdin = true): ExecInput =>
    ExecInput.fromPartial({ input: { $case: "start", value: { ref, command: ["cat"], stdin } } });

  it("sends all lines of a long log, then closes both streams", async () => {
    writeFileSync(logOf("t1"), Array.from({ length: 20_000 }, (_, i) => line(String(i))).join(""));
    let next = 0;
    for await (const { lines } of logs("t1"))
      for (const { data } of lines) expect(data.toString()).to.match(new RegExp(`^${next++}\\n?$`));
    expect(next).to.equal(20_000);
    await until("the agent is done", () => serving === 0);
  });

  it("merges the lines of several tasks by time, and keeps the order of each task's log", async () => {
    const at = (second: number) => line(String(second)).replace("00:00:00", `00:00:0${second}`);
    await manager.replicated.write((tx) => {
      tx.put("service", Service.fromPartial({ id: "svc", spec: { annotations: { name: "web" } } }));
      for (const id of ["t1", "t2"]) tx.put("task", { ...tx.get("task", id)!, serviceId: "svc" });
    });
    // The clock of t1's host was set back.
    writeFileSync(logOf("t1"), [1, 4, 2, 7].map(at).join(""));
    writeFileSync(logOf("t2"), [3, 5, 6].map(at).join(""));
    const seen: string[] = [];
    for await (const { lines } of logs("web")) seen.push(...lines.map(({ data }) => data.toString()));
    expect(seen).to.deep.equal(["1", "3", "4", "2", "5", "6", "7"]);
  });

  it("stops reading a log when the client that follows it disconnects", async () => {
    writeFileSync(logOf("t1"), line("one"));
    const controller = new AbortController();
    const seen: string[] = [];
    const reading = (async () => {
      for await (const { lines } of logs("t1", { follow: true }, controller.signal))
        for (const { data } of lines) seen.push(data.toString().trim());
    })().catch(() => {});
    await until("first line", () => seen.length === 1);
    appendFileSync(logOf("t1"), line("two"));
    await until("second line", () => seen.length === 2);
    controller.abort();
    await reading;
    await until("the agent is done", () => serving === 0);
  });

  it("follows a log up to a time", async () => {
    writeFileSync(logOf("t1"), line("one"));
    const seen: string[] = [];
    for await (const { lines } of logs("t1", { follow: true, until: Date.now() + 200 }))
      for (const { data } of lines) seen.push(data.toString());
    expect(seen).to.deep.equal(["one"]);
    await until("the agent is done", () => serving === 0);
  });

  it("returns the results of probes, and ends those with open connections when the client has enough", async () => {
    const send = async (hold: boolean): Promise<string[]> => {
      const probes = ["a", "b"].map((target) => ({ taskId: "t1", target }));
      const found: string[] = [];
      for await (const { error } of control.probe(ProbeRequest.fromPartial({ probes, hold })))
        if (found.push(error) === 2 && hold) break;
      await until("the agent is done", () => serving === 0);
      return found;
    };
    expect(await send(false)).to.deep.equal(["a", "b"]);
    expect(await send(true)).to.deep.equal(["a", "b"]);
  });

  it("measures the node until the client has enough", async () => {
    let answers = 0;
    for await (const { hostname, host } of control.stats(StatsRequest.fromPartial({ hosts: true, watch: true }))) {
      if (hostname !== "beta") continue;
      expect(host?.memoryLimitBytes).to.be.greaterThan(0);
      if (++answers === 2) break;
    }
    await until("the agent is done", () => serving === 0);
  });

  it("warns about a node that is not connected", async () => {
    const warnings: string[] = [];
    for await (const message of logs("lost")) warnings.push(...message.warnings);
    expect(warnings.join()).to.contain("alpha is not connected");
  });

  describe("a client that follows", () => {
    const SERVICE = "svc";
    const putTask = (id: string, state: TaskState, more: Partial<Task> = {}) =>
      manager.replicated.write((tx) => {
        const before =
          tx.get("task", id) ?? Task.fromPartial({ id, name: id, nodeId: "w1", serviceId: SERVICE, slot: 1 });
        tx.put("task", { ...before, ...more, status: Task.fromPartial({ status: { state } }).status });
      });
    const putService = () =>
      manager.replicated.write((tx) =>
        tx.put("service", Service.fromPartial({ id: SERVICE, spec: { annotations: { name: "web" } } })),
      );
    /** Follows the logs until the stream ends. Lines and warnings are added to `seen` and `warnings`. */
    const follow = (ref: string, more: Partial<LogsRequest> = {}) => {
      const seen: string[] = [];
      const warnings: string[] = [];
      const ended = (async () => {
        for await (const answer of logs(ref, { follow: true, ...more })) {
          seen.push(...answer.lines.map(({ data }) => data.toString()));
          warnings.push(...answer.warnings);
        }
      })();
      // Prevent an unhandled rejection. Tests that expect an error await `ended`.
      ended.catch(() => {});
      return { seen, warnings, ended };
    };

    it("gets the lines of new tasks too, each line once, until the service is removed", async () => {
      await putService();
      await putTask("t3", TaskState.TASK_RUNNING);
      writeFileSync(logOf("t3"), line("old") + line("one"));
      const { seen, ended: end } = follow("web", { tail: 1 });
      await until("the first task's line", () => seen.length === 1);
      await putTask("t4", TaskState.TASK_PREPARING);
      writeFileSync(logOf("t4"), line("two") + line("three"));
      await putTask("t4", TaskState.TASK_STARTING);
      await putTask("t4", TaskState.TASK_RUNNING);
      await until("the second task's lines", () => seen.length === 3);
      appendFileSync(logOf("t3"), line("four"));
      await until("the last line", () => seen.length === 4);
      ended.abort();
      await until("the agent is done", () => serving === 0);
      // All tasks have ended, but the service may start new ones.
      await putTask("t5", TaskState.TASK_FAILED);
      await until("the agent is done again", () => serving === 0);
      await manager.replicated.write((tx) => tx.delete("service", SERVICE));
      await end;
      expect(seen).to.deep.equal(["one", "two", "three", "four"]);
    });

    it("gets all lines of a single task, and the end of the stream when the task has ended", async () => {
      await putTask("t3", TaskState.TASK_ASSIGNED);
      const { seen, ended: end } = follow("t3");
      writeFileSync(logOf("t3"), line("one") + line("no end").replace(" F ", " P "));
      await putTask("t3", TaskState.TASK_RUNNING);
      await until("the first line", () => seen.length === 1);
      ended.abort();
      await until("the agent is done", () => serving === 0);
      await putTask("t3", TaskState.TASK_COMPLETE);
      await end;
      expect(seen).to.deep.equal(["one", "no end"]);
      // The same for a task that has already ended.
      const again = follow("t3");
      await again.ended;
      expect(again.seen).to.deep.equal(seen);
    });

    it("gets the end of the stream with the process, if it asks for one run", async () => {
      exit = Promise.withResolvers();
      await putTask("t3", TaskState.TASK_RUNNING);
      writeFileSync(logOf("t3"), line("one"));
      const { seen, ended: end } = follow("t3", { oneRun: true });
      await until("the first line", () => seen.length === 1);
      appendFileSync(logOf("t3"), line("last"));
      exit.resolve();
      await end;
      expect(seen).to.deep.equal(["one", "last"]);
    });

    it("gets the end of the stream when a user restarts the container", async () => {
      await putTask("t3", TaskState.TASK_RUNNING);
      writeFileSync(logOf("t3"), line("one"));
      const { seen, ended: end } = follow("t3");
      await until("the first line", () => seen.length === 1);
      ended.abort();
      await manager.replicated.write((tx) => {
        const task = tx.get("task", "t3");
        tx.put("task", { ...task, run: 1, status: { ...task.status, run: 1 } });
      });
      await end;
      expect(serving).to.equal(0);
    });

    it("gets the end of the stream if the task will never run", async () => {
      await putTask("t3", TaskState.TASK_PENDING, { nodeId: "" });
      const { ended: end } = follow("t3");
      await putTask("t3", TaskState.TASK_SHUTDOWN, { nodeId: "" });
      await end;
    });

    it("gets one warning about a disconnected node, and each line once when the node is back", async () => {
      session.stop();
      const cable = await startCable(manager.address);
      await startAgent(cable.address);
      await putService();
      await putTask("t3", TaskState.TASK_RUNNING);
      writeFileSync(logOf("t3"), line("one") + line("two"));
      const { seen, warnings } = follow("web");
      await until("the first lines", () => seen.length === 2);
      cable.cut();
      await until("the warning", () => warnings.length === 1);
      appendFileSync(logOf("t3"), line("three"));
      cable.mend();
      await until("the third line", () => seen.length === 3);
      expect(seen).to.deep.equal(["one", "two", "three"]);
      expect(warnings).to.have.length(1);
      expect(warnings[0]).to.match(/^node beta is not connected.*until the node is back/);
      cable.close();
    });

    it("gets the end of the stream if the node was removed", async () => {
      await putTask("t3", TaskState.TASK_RUNNING, { nodeId: "gone" });
      const { warnings, ended: end } = follow("t3");
      await until("the warning", () => warnings.length === 1);
      await putTask("t3", TaskState.TASK_ORPHANED, { nodeId: "gone" });
      await end;
    });

    it("gets an error when the leader changes, and can continue after the last line", async () => {
      await putTask("t3", TaskState.TASK_RUNNING);
      writeFileSync(logOf("t3"), line("one"));
      const first = follow("t3");
      await until("the first line", () => first.seen.length === 1);
      manager.dispatcher.stop("");
      const error = await first.ended.catch((thrown) => thrown);
      expect(error).to.include({ code: "not_leader", retryable: true });
      manager.dispatcher.start();
      appendFileSync(logOf("t3"), line("two").replace("00:00:00.0", "00:00:09.0"));
      const second = follow("t3", { tail: 0, seen: { t3: Date.UTC(2026, 0, 1, 0, 0, 1) * 1_000 } });
      await until("the second line", () => second.seen.length === 1);
      expect(second.seen).to.deep.equal(["two"]);
    });
  });

  it("transports the input and output of exec, then the exit code", async () => {
    const inputs = createQueue<ExecInput>();
    inputs.push(start("t1"));
    inputs.push({ input: { $case: "stdin", value: Buffer.from("hello") } });
    inputs.push({ input: { $case: "stdinClosed", value: true } });
    // Data after the end of the input is ignored.
    inputs.push({ input: { $case: "stdin", value: Buffer.from("late") } });
    const reading = (async () => {
      const cases: string[] = [];
      for await (const { output } of exec(inputs)) {
        cases.push(output!.$case);
        if (output?.$case === "started") handle.stdin.pipe(handle.stdout, { end: false });
        if (output?.$case === "stdout") expect(output.value.toString()).to.equal("hello");
        if (output?.$case === "exitCode") expect(output.value).to.equal(0);
      }
      return cases;
    })();
    expect(await reading).to.deep.equal(["started", "stdout", "exitCode"]);
    await until("the agent is done", () => serving === 0);
    inputs.end();
  });

  it("kills the program when the client disconnects, even if there is no output", async () => {
    const controller = new AbortController();
    const inputs = createQueue<ExecInput>();
    inputs.push(start("t1"));
    const started = new Promise<void>((resolve) => {
      opened = resolve;
    });
    const reading = (async () => {
      for await (const _ of exec(inputs, controller.signal));
    })().catch(() => {});
    await started;
    // The end of the input alone must not kill the program.
    inputs.end();
    await new Promise((resolve) => setTimeout(resolve, 20));
    expect(killed).to.equal(0);
    controller.abort();
    await reading;
    await until("killed", () => killed > 0);
    await until("the agent is done", () => serving === 0);
  });

  it("leaves the program running when the client detaches, and still gives it the earlier input", async () => {
    const inputs = createQueue<ExecInput>();
    inputs.push(start("t1"));
    inputs.push({ input: { $case: "stdin", value: Buffer.from("last words") } });
    inputs.push({ input: { $case: "detach", value: true } });
    const cases: string[] = [];
    for await (const { output } of exec(inputs)) cases.push(output!.$case);
    expect(cases).to.deep.equal(["started"]);
    await until("the agent is done", () => serving === 0);
    expect(killed).to.equal(0);
    expect(handle.stdin.read()?.toString()).to.equal("last words");
    // Nobody reads its output any more, and it can go on writing.
    for (let i = 0; i < 100; i++) handle.stdout.write(Buffer.alloc(64 << 10));
    await until("the output is dropped", () => handle.stdout.readableLength === 0);
  });

  it("refuses an exec with the reason from the manager or the node", async () => {
    const failing = async (ref: string, input: ExecInput = start(ref)) => {
      const inputs = createQueue<ExecInput>();
      inputs.push(input);
      try {
        for await (const _ of exec(inputs));
      } catch (error) {
        return error;
      } finally {
        inputs.end();
      }
      return undefined;
    };
    expect(await failing("lost")).to.have.property("code", "unavailable");
    expect(await failing("nope")).to.have.property("code", "not_found");
    const empty = ExecInput.fromPartial({ input: { $case: "start", value: { ref: "t1", command: [] } } });
    expect(await failing("t1", empty)).to.have.property("code", "invalid");
    await manager.replicated.write((tx) => {
      const task = { ...tx.get("task", "t2")!, meta: undefined };
      tx.put("task", { ...task, id: "x9", name: "x9" });
      const ended = { ...task.status!, state: TaskState.TASK_FAILED };
      tx.put("task", { ...task, id: "x8", name: "x8", serviceName: "web", status: ended });
    });
    expect(await failing("x8"))
      .to.have.property("message")
      .that.contains("tsctl service ps web");
    expect(await failing("x9"))
      .to.have.property("message")
      .that.contains("is no longer on this node");
  });

  describe("backpressure", () => {
    const PIECE = Buffer.alloc(64 << 10, "x");
    /** The maximum number of buffered pieces in queues, gRPC's buffers, and the windows of two connections. */
    const MAX_BUFFERED = 120;
    const LIMIT = 400;
    /** Resolves to the number when it no longer grows. */
    const stalled = async (count: () => number): Promise<number> => {
      for (let last = -1, same = 0; same < 3;) {
        same = last === count() && last > 0 ? same + 1 : 0;
        last = count();
        await new Promise((resolve) => setTimeout(resolve, 50));
      }
      return count();
    };
    /** Starts an exec, then sends pieces of input as fast as they are accepted. */
    const feed = (pieces: number, signal?: AbortSignal) => {
      let accepted = 0;
      const inputs = async function* (): AsyncGenerator<ExecInput> {
        yield start("t1");
        for (; accepted < pieces; accepted++) yield { input: { $case: "stdin", value: PIECE } };
        yield { input: { $case: "stdinClosed", value: true } };
      };
      return { outputs: exec(inputs(), signal), accepted: () => accepted };
    };
    const drain = (outputs: AsyncIterable<unknown>) =>
      (async () => {
        for await (const _ of outputs);
      })().catch(() => {});

    it("stops the client's input while the program does not read", async () => {
      const { outputs, accepted } = feed(LIMIT);
      const reading = drain(outputs);
      expect(await stalled(accepted)).to.be.lessThan(MAX_BUFFERED);
      expect(handle.stdin.writableLength).to.be.at.most(2 * PIECE.length);
      let read = 0;
      handle.stdin.on("data", (data: Buffer) => {
        read += data.length;
      });
      await reading;
      expect(read).to.equal(LIMIT * PIECE.length);
      await until("the agent is done", () => serving === 0);
    });

    it("ends the exec when the program has ended without reading its input", async () => {
      const { outputs, accepted } = feed(LIMIT);
      const reading = drain(outputs);
      await stalled(accepted);
      handle.stdout.end();
      handle.stderr.end();
      handle.exit.resolve(0);
      await reading;
      await until("the agent is done", () => serving === 0);
      expect(killed).to.equal(0);
    });

    it("kills the program when the client disconnects while its input is blocked", async () => {
      const controller = new AbortController();
      const { outputs, accepted } = feed(LIMIT, controller.signal);
      const reading = drain(outputs);
      await stalled(accepted);
      controller.abort();
      await reading;
      await until("killed", () => killed > 0);
      await until("the agent is done", () => serving === 0);
    });

    for (const disconnects of [false, true])
      it(`stops the output while the client does not read${disconnects ? ", then disconnects" : ""}`, async () => {
        const controller = new AbortController();
        const inputs = createQueue<ExecInput>();
        inputs.push(start("t1"));
        const outputs = exec(inputs, controller.signal)[Symbol.asyncIterator]();
        expect((await outputs.next()).value.output.$case).to.equal("started");
        let written = 0;
        const writing = (async () => {
          for (; written < LIMIT && !handle.stdout.writableEnded; written++)
            if (!handle.stdout.write(PIECE)) await Promise.race([once(handle.stdout, "drain"), handle.exit.promise]);
        })();
        expect(await stalled(() => written)).to.be.lessThan(MAX_BUFFERED);
        if (disconnects) {
          controller.abort();
          await until("killed", () => killed > 0);
        } else {
          let read = 0;
          while (read < LIMIT * PIECE.length) {
            const { value } = await outputs.next();
            read += value.output.value.length;
          }
          await writing;
          handle.stdin.emit("end");
          expect((await outputs.next()).value.output).to.deep.equal({ $case: "exitCode", value: 0 });
          inputs.end();
        }
        await outputs.return?.();
        await until("the agent is done", () => serving === 0);
      });
  });

  it("creates, lists and removes volumes of the node", async () => {
    const request = { node: "beta", driverOpts: {}, labels: { a: "b" } };
    for (const name of ["used", "free"]) await control.createVolume({ ...request, name });
    const list = async (...filters: Filter[]) => {
      const { volumes, warnings } = await control.listVolumes({ filters, size: true });
      expect(warnings).to.deep.equal([]);
      return volumes.map(({ name, hostname, tasks }) => [name, hostname, tasks.join()]);
    };
    expect(await list({ key: "label", values: ["a=b"] })).to.deep.equal([
      ["free", "beta", ""],
      ["used", "beta", "db.1"],
    ]);
    expect(await list({ key: "dangling", values: ["true"] })).to.deep.equal([["free", "beta", ""]]);
    expect(await list({ key: "node", values: ["alpha"] })).to.deep.equal([]);
    await control.removeVolume({ name: "free", node: "" });
    await until("the files are deleted", () => readdirSync(join(dir, "volumes")).length === 1);
    for (const [name, message] of [
      ["free", "volume: there is no volume free. See `tsctl volume ls`."],
      ["used", "volume: used is in use by db.1. Remove the tasks first."],
    ] as const)
      expect(await control.removeVolume({ name, node: "" }).catch((error) => error.message)).to.equal(message);
    const wrong = control.createVolume({ ...request, name: "x", driverOpts: { type: "nfs" } });
    expect(await wrong.catch((error) => error.message)).to.match(/^driverOpts.device: the option device is missing/);
  });

  it("pins the image of a service to the digest that the registry has", async () => {
    const { log } = manager;
    log.setStatus({ members: log.status().members.map((member) => ({ ...member, nodeId: "w1", leader: true })) });
    const create = (image: string, more = {}) =>
      control.createService({
        spec: ServiceSpec.fromPartial({ task: { container: { image }, networks: [{ target: "host" }] }, ...more }),
      });
    const { service, warnings } = await create("web:1");
    expect(service!.spec!.task!.container!.imageDigest).to.equal("sha256:1");
    expect(warnings.join()).to.contain("web:1 was loaded or built on a manager");
    expect(await create("nope:1").catch((error) => error.message)).to.equal(
      "task.container.image: no node has the image nope:1, and its registry can't be used: nope:1: manifest unknown. " +
        "Check the name.",
    );
  });

  it("sends an image from one node to another, which needs it for a task", async () => {
    const digest = "sha256:7";
    await manager.replicated.write((tx) => {
      const description = NodeDescription.fromPartial({ images: [{ digest, names: ["a:1"], pulledNames: ["a:1"] }] });
      putNode(tx, {
        ...tx.get("node", "w1")!,
        description,
        status: { ...tx.get("node", "w1")!.status!, state: NodeState.NODE_READY },
      });
      tx.put("task", Task.fromPartial({ id: "t7", nodeId: "m1", spec: { container: { imageDigest: digest } } }));
    });
    const dispatcher = createClient(DispatcherDefinition, manager.dial(await manager.identity("m1", "manager")));
    const fetch = async (wanted: string) => {
      const pieces: Buffer[] = [];
      for await (const { data, isPulled } of dispatcher.fetchImage({ digest: wanted, present: [] })) {
        expect([isPulled, data.length <= 262_144]).to.deep.equal([true, true]);
        pieces.push(data);
      }
      return Buffer.concat(pieces).toString();
    };
    expect(await fetch(digest)).to.equal(`${digest} ${"x".repeat(600_000)}`);
    expect(await fetch("sha256:8").catch((error) => error.message)).to.equal("no other node has the image");
  });

  describe("findings of the network doctor", () => {
    const examine = (request: Partial<DoctorRequest>, signal?: AbortSignal) =>
      control.doctor(DoctorRequest.fromPartial(request), signal ? { signal } : {});
    const addDescriptions = () =>
      manager.replicated.write((tx) => {
        for (const id of ["w1", "m1"]) {
          const node = tx.get("node", id) ?? Node.fromPartial({ id, spec: {} });
          tx.put("node", { ...node, description: NodeDescription.fromPartial({ hostname: `host-${id}` }) });
        }
      });

    it("come from all nodes, with an error for each node that can't be examined", async () => {
      await addDescriptions();
      const answers = new Map<string, DoctorResponse>();
      for await (const answer of examine({})) answers.set(answer.hostname, answer);
      expect(answers.get("host-w1")!.findings.map((f) => f.object)).to.deep.equal(["seen"]);
      expect(answers.get("host-w1")!.checked).to.equal(7);
      expect(answers.get("host-m1")!.error).to.match(/not connected/);
      await until("the agent is done", () => serving === 0);
    });

    it("fail a worker's join if a firewall drops overlays, once its session has begun", async () => {
      session.stop();
      const ask = () => dispatcherOf({ session: () => session }).testOverlays({});
      const testing = testJoinedOverlays(ask, { clock: realClock, logger: silentLogger });
      await startAgent(manager.address);
      const joined = JoinResponse.fromPartial({ overlayTests: await testing });
      expect(() => checkJoinedTunnel(joined)).to.throw(
        /has joined, but the firewall of beta drops.*On beta, run `this`/s,
      );
    });

    it("come from a single node, after a repair", async () => {
      await addDescriptions();
      const answers: DoctorResponse[] = [];
      for await (const answer of examine({ node: "host-w1", repair: true })) answers.push(answer);
      expect(answers.map((a) => [a.hostname, a.findings.length])).to.deep.equal([["host-w1", 0]]);
    });

    it("include nodes that reconnect or join while the client watches", async () => {
      session.stop();
      await addDescriptions();
      const controller = new AbortController();
      const answers: string[] = [];
      const reading = (async () => {
        for await (const answer of examine({ watch: true }, controller.signal))
          answers.push(`${answer.hostname} ${answer.error === "" ? answer.findings[0]?.object : "lost"}`);
      })().catch(() => {});
      await until("the first answers", () => answers.length === 2);
      await startAgent(manager.address);
      await until("its answer", () => answers.length === 3);
      await manager.replicated.write((tx) =>
        tx.put("node", Node.fromPartial({ id: "w2", spec: {}, description: { hostname: "new" } })),
      );
      await until("the new node's answer", () => answers.length === 4);
      expect(answers.slice(0, 2)).to.have.members(["host-w1 lost", "host-m1 lost"]);
      expect(answers.slice(2)).to.deep.equal(["beta seen", "new lost"]);
      controller.abort();
      await reading;
      await until("the agent is done", () => serving === 0);
    });

    it("are sent as they occur until the client disconnects", async () => {
      await addDescriptions();
      const controller = new AbortController();
      const seen: string[] = [];
      const reading = (async () => {
        for await (const { findings } of examine({ node: "w1", watch: true }, controller.signal))
          for (const { object } of findings) seen.push(object);
      })().catch(() => {});
      await until("the first answer", () => seen.length === 1);
      reportRepair([finding("later")]);
      await until("the second answer", () => seen.length === 2);
      expect(seen).to.deep.equal(["seen", "later"]);
      controller.abort();
      await reading;
      await until("the agent is done", () => serving === 0);
    });
  });
});
