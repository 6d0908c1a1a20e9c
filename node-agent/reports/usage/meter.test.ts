import { expect } from "chai";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import { type Fields, silentLogger } from "#base/log.ts";
import { createQueue } from "#base/queue.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { startWithoutFirstThread } from "#node-agent/containers/runtime/testing/without-first-thread.ts";
import { createMeter } from "#node-agent/reports/usage/meter.ts";
import type { TaskRunner } from "#node-agent/tasks/reconcile/task-runner.ts";
import type { StatsResponse } from "#proto/gen/control.ts";
import { type AgentFrame, AgentStatsRequest, TaskStatusUpdate } from "#proto/gen/dispatcher.ts";
import { Task } from "#proto/gen/types.ts";

const GIB = 2 ** 30;

describe("the meter of resource usage", () => {
  /** Runs the request while containers use half a CPU. `onSecond` is called before each second. */
  const measure = async (request: Partial<AgentStatsRequest>, seconds: number, onSecond = (_: Setting) => {}) => {
    const manual = createManualClock();
    let pauses = 0;
    const clock: Clock = {
      ...manual,
      after(ms, callback) {
        pauses++;
        return manual.after(ms, callback);
      },
    };
    const setting: Setting = {
      running: new Map([
        ["a", process.pid],
        ["b", process.pid],
      ]),
      reads: 0,
    };
    const tasks = {
      statuses: () => [...setting.running.keys()].map((taskId) => ({ taskId })),
      get: (id: string) =>
        setting.running.has(id) && {
          task: Task.fromPartial({ id, serviceId: `of-${id}` }),
          pid: setting.running.get(id),
        },
    } as unknown as TaskRunner;
    const runtime = {
      async stats(id: string) {
        setting.reads++;
        if (!setting.running.has(id)) throw new TswarmError("not_found", "it has ended");
        const cpuUsageUs = clock.monotonic() * 500;
        return { cpuUsageUs, memoryBytes: 5, memoryLimitBytes: GIB / 4, readBytes: 1, writtenBytes: 2, pids: 3 };
      },
    };
    const meter = createMeter({ tasks, tasksDir: "", runtime, clock, logger: silentLogger });
    const out = createQueue<AgentFrame>();
    const controller = new AbortController();
    let isOver = false;
    const serving = meter.serve(AgentStatsRequest.fromPartial(request), out, controller.signal).finally(() => {
      isOver = true;
      out.end();
    });
    /** Resolves when the meter has read everything, and waits for the next second. */
    const hasRead = async (times: number): Promise<void> => {
      while (!isOver && pauses < times) await new Promise((resolve) => setImmediate(resolve));
    };
    await hasRead(1);
    for (let second = 1; second <= seconds; second++) {
      onSecond(setting);
      await manual.pass(1_000);
      await hasRead(second + 1);
    }
    controller.abort();
    await serving;
    const answers: StatsResponse[] = [];
    for await (const { frame } of out) if (frame?.$case === "stats") answers.push(frame.value);
    return { answers, setting };
  };
  type Setting = { readonly running: Map<string, number>; reads: number };

  it("returns the CPU usage of one second", async () => {
    const { answers } = await measure({}, 3);
    expect(answers).to.have.length(1);
    expect(answers[0]!.containers.map(({ taskId }) => taskId)).to.deep.equal(["a", "b"]);
    expect(answers[0]!.containers[0]!.usage).to.deep.include({
      nanoCpus: 5e8,
      memoryBytes: 5,
      memoryLimitBytes: GIB / 4,
      writtenBytes: 2,
      pids: 3,
      // The container is on the network of the host.
      sentBytes: 0,
    });
  });

  it("reads only the selected containers, and nothing when the client has gone", async () => {
    const { answers, setting } = await measure({ serviceIds: ["of-b"], watch: true }, 3);
    expect(answers.map(({ containers }) => containers.map(({ taskId }) => taskId))).to.deep.equal([
      ["b"],
      ["b"],
      ["b"],
    ]);
    const { reads } = setting;
    await new Promise((resolve) => setTimeout(resolve, 20));
    expect(setting.reads).to.equal(reads).and.to.equal(4);
  });

  it("includes containers that start, and leaves out those that end", async () => {
    const { answers } = await measure({ taskIds: ["a", "c"], watch: true }, 2, ({ running }) => {
      if (running.has("c")) running.delete("a");
      running.set("c", process.pid);
    });
    expect(answers.map(({ containers }) => containers.map(({ taskId }) => taskId))).to.deep.equal([["a", "c"], ["c"]]);
  });

  it("leaves out a container whose end the runner has not noticed, but not one without its first thread", async () => {
    const pid = await startWithoutFirstThread();
    const noProcess = 2 ** 22 + 1;
    const measured = measure({}, 1, ({ running }) => void running.set("a", noProcess).set("c", pid));
    const { answers } = await measured.finally(() => process.kill(pid, "SIGKILL"));
    expect(answers[0]!.containers.map(({ taskId }) => taskId)).to.deep.equal(["b", "c"]);
  });

  it("logs why containers are missing from the history, once in ten minutes", async () => {
    const controller = new AbortController();
    const { signal } = controller;
    let now = 0;
    const clock: Clock = {
      now: () => now,
      monotonic: () => now,
      after(ms, callback) {
        now += ms;
        if (now > 900_000) controller.abort();
        const timer = setImmediate(callback);
        return () => clearImmediate(timer);
      },
    };
    const tasks = {
      statuses: () => ["a", "b"].map((taskId) => TaskStatusUpdate.fromPartial({ taskId })),
      get: (id: string) => ({
        task: Task.fromPartial({ id, serviceId: "web" }),
        pid: process.pid,
        logPath: "",
        ended: signal,
      }),
    };
    const error = new Error("too many open files");
    const warnings: Fields[] = [];
    const logger = { ...silentLogger, warn: (_: string, fields?: Fields) => void warnings.push({ now, ...fields }) };
    const runtime = { stats: () => Promise.reject(error) };
    await createMeter({ tasks, tasksDir: "", runtime, clock, logger }).keepHistory(signal);
    expect(warnings).to.deep.equal([0, 600_000].map((at) => ({ now: at, containers: 2, task: "a", error })));
  });

  it("measures the host", async () => {
    const { answers, setting } = await measure({ hosts: true }, 1);
    expect(answers[0]!.host!.cpus).to.be.greaterThan(0);
    expect(answers[0]!.containers).to.deep.equal([]);
    expect(setting.reads).to.equal(0);
  });
});
