import { Duplex } from "node:stream";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import type { HijackAnswer, Route, StreamAnswer } from "#engine-api/http/route.ts";
import { streamRoutes } from "#engine-api/routes/container/streams.ts";
import { serviceLogRoutes } from "#engine-api/routes/service-logs.ts";
import { fakeApi, fakeCall } from "#engine-api/testing/fake-api.ts";
import type { LogsRequest } from "#proto/gen/control.ts";
import { Task, TaskState } from "#proto/gen/types.ts";

const task = Task.fromPartial({
  id: "t1",
  name: "web",
  status: { state: TaskState.TASK_RUNNING },
  spec: { container: { tty: true } },
});
const local = { listContainers: async () => ({ tasks: [task], networks: [] }) };
const holdingEvents = { holdEnd: () => () => {} };

describe("logs of a container", () => {
  it("are those that the client has selected", async () => {
    const requests: LogsRequest[] = [];
    const control = {
      async *logs(request: LogsRequest) {
        requests.push(request);
        yield { lines: [{ atUs: 5, data: Buffer.from("old"), partial: false }], warnings: [] };
      },
    };
    const { handle } = streamRoutes.find(({ path }) => path === "/containers/{id}/logs")!;
    const query = new URLSearchParams("stdout=1&follow=1&tail=3&since=1000&until=2000.5");
    const call = { params: { id: "web" }, query, version: 44, signal: new AbortController().signal };
    const { stream } = (await handle(
      fakeCall(call),
      fakeApi({ control, local, events: holdingEvents }),
    )) as StreamAnswer;
    expect(await text(stream)).to.equal("old\n");
    const times = { since: 1_000_000, until: 2_000_500 };
    expect(requests).to.deep.equal([
      { ref: "t1", follow: true, oneRun: true, tail: 3, ...times, stdout: true, stderr: false, seen: {} },
    ]);
  });

  it("end with an error if a part is missing", async () => {
    const control = {
      async *logs() {
        yield { lines: [], warnings: ["node2 is away"] };
        yield { lines: [{ atUs: 5, data: Buffer.from("old"), partial: false }], warnings: [] };
      },
    };
    const read = async (tty: boolean) => {
      const tasks = [{ ...task, spec: { container: { tty } } }];
      const api = fakeApi({ control, local: { listContainers: async () => ({ tasks, networks: [] }) } });
      const { handle } = streamRoutes.find(({ path }) => path === "/containers/{id}/logs")!;
      const call = fakeCall({ params: { id: "web" }, query: new URLSearchParams("stdout=1") });
      return text(((await handle(call, api)) as StreamAnswer).stream).catch(({ message }) => `failed: ${message}`);
    };
    expect(await read(false)).to.equal("\x01\0\0\0\0\0\0\x04old\n\x03\0\0\0\0\0\0\x0dnode2 is away");
    expect(await read(true)).to.equal("failed: node2 is away");
  });
});

describe("a client that attaches and asks for the earlier output", () => {
  it("gets it as fast as it reads, and may leave before the end", async () => {
    let sent = 0;
    let isClosed = false;
    const control = {
      async *logs() {
        try {
          while (++sent < 1_000)
            yield { lines: [{ atUs: sent, data: Buffer.alloc(1 << 16), partial: false }], warnings: [] };
        } finally {
          isClosed = true;
        }
      },
    };
    const { handle } = streamRoutes.find(({ path }) => path === "/containers/{id}/attach")!;
    const query = new URLSearchParams("logs=1&stdout=1");
    const call = { params: { id: "web" }, query, version: 44, signal: new AbortController().signal };
    const held = new Set();
    const holdEnd = (id) => {
      held.add(id);
      return () => held.delete(id);
    };
    const api = { control, local, events: { add() {}, holdEnd } };
    const { serve } = (await handle(fakeCall(call), fakeApi(api))) as HijackAnswer;
    const stalled = new Duplex({ read() {}, write() {} });
    const served = serve(stalled);
    await sleep(0);
    expect(held.size).to.equal(1);
    stalled.destroy();
    await served;
    expect(held.size).to.equal(0);
    expect(sent).to.be.below(5);
    expect(isClosed).to.equal(true);
  });
});

describe("a list of the processes of a container", () => {
  it("is an event", async () => {
    const actions: string[] = [];
    const control = { processes: async () => ({ titles: [], processes: [] }) };
    const events = { add: ({ Action }: { Action: string }) => actions.push(Action) };
    const { handle } = streamRoutes.find(({ path }) => path === "/containers/{id}/top")!;
    const call = { params: { id: "web" }, query: new URLSearchParams() };
    await handle(fakeCall(call), fakeApi({ control, local, events }));
    expect(actions).to.deep.equal(["top"]);
  });
});

describe("streams when the leader changes", () => {
  const LOST = new TswarmError("unavailable", "the leader has changed");
  const GONE = new TswarmError("not_found", "there is no such container");
  const textOf = async (routes: readonly Route[], path: string, query: string, control: object): Promise<string> => {
    const found = routes.find((route) => route.path === path)!;
    const call = { params: { id: "web" }, query: new URLSearchParams(query), version: 44 };
    const { signal } = new AbortController();
    const answer = await found.handle(
      fakeCall({ ...call, signal }),
      fakeApi({ local, control, events: holdingEvents }),
    );
    return text((answer as StreamAnswer).stream);
  };

  const lines = [1, 2, 3].map((at) => ({ taskId: "t1", atUs: at, data: Buffer.from(`line ${at}`), partial: false }));
  /** Loses its leader after two lines. The next one begins with the last line that the client has seen. */
  const changing = (requests: LogsRequest[]) => ({
    getService: async () => ({ service: { id: "s1", spec: { task: { container: { tty: true } } } } }),
    async *logs(request: LogsRequest) {
      requests.push(request);
      if (requests.length === 2) throw LOST;
      yield { lines: requests.length === 1 ? lines.slice(0, 2) : lines.slice(1), warnings: [] };
      if (requests.length === 1) throw LOST;
    },
  });

  for (const [what, routes, path] of [
    ["a service", serviceLogRoutes, "/services/{id}/logs"],
    ["a container", streamRoutes, "/containers/{id}/logs"],
  ] as const)
    it(`continue the log of ${what} without losing or repeating lines`, async () => {
      const requests: LogsRequest[] = [];
      const log = await textOf(routes, path, "stdout=1&follow=1&tail=2", changing(requests));
      expect(log).to.equal("line 1\nline 2\nline 3\n");
      expect(requests.map(({ tail, seen }) => [tail, seen])).to.deep.equal([
        [2, {}],
        [-1, { t1: 2 }],
        [-1, { t1: 2 }],
      ]);
    });

  it("break a log that does not follow, so that the client does not take it for complete", async () => {
    const failed = await textOf(streamRoutes, "/containers/{id}/logs", "stdout=1", changing([])).catch(String);
    expect(failed).to.contain("the leader has changed");
  });

  it("continue to measure a container until it is removed", async () => {
    const errors = [LOST, LOST, GONE];
    const control = {
      async *stats() {
        yield { containers: [{ taskId: "t1" }] };
        throw errors.shift();
      },
    };
    const measured = await textOf(streamRoutes, "/containers/{id}/stats", "", control);
    expect(measured.trim().split("\n")).to.have.length(3);
  });
});

describe("a client that waits for the end of a container", () => {
  const { TASK_ASSIGNED, TASK_COMPLETE, TASK_RUNNING } = TaskState;
  const inRun = (run: number, state: TaskState, exitCode = 0): Task =>
    Task.fromPartial({
      ...task,
      meta: { version: run * 1_000 + state },
      run,
      status: { run, state, exitCode, startedAt: run, pid: run },
    });
  const route = streamRoutes.find(({ path }) => path === "/containers/{id}/wait")!;

  const table: readonly [string, Task[], number][] = [
    ["end", [inRun(1, TASK_RUNNING), inRun(1, TASK_COMPLETE, 3)], 3],
    ["restart", [inRun(1, TASK_RUNNING), inRun(2, TASK_ASSIGNED), inRun(2, TASK_RUNNING)], 5],
    ["start and end", [inRun(0, TASK_ASSIGNED), inRun(1, TASK_RUNNING), inRun(1, TASK_COMPLETE, 3)], 3],
  ];
  for (const [what, [first, ...later], expected] of table)
    it(`gets the exit code after its ${what}`, async () => {
      const control = {
        getTask: async () => ({ task: first }),
        async *watch() {
          yield { events: [] };
          for (const value of later)
            yield { events: [{ action: "update", object: { object: { $case: "task", value } } }] };
        },
      };
      const events = { lastExitCode: () => 5 };
      const query = new URLSearchParams("condition=next-exit");
      const call = { params: { id: "web" }, query, version: 44, signal: new AbortController().signal };
      const answer = await route.handle(fakeCall(call), fakeApi({ control, local, events }));
      expect(await text((answer as StreamAnswer).stream)).to.equal(`{"StatusCode":${expected}}\n`);
    });

  it("gets the reason of a failed start, and a code that is no success", async () => {
    const rejected = Task.fromPartial({ ...task, status: { state: TaskState.TASK_REJECTED, error: "no disk" } });
    const control = { getTask: async () => ({ task: rejected }), watch: () => [{ events: [] }] };
    const call = { params: { id: "web" }, query: new URLSearchParams(), signal: new AbortController().signal };
    const answer = await route.handle(fakeCall(call), fakeApi({ control, local }));
    expect(await text((answer as StreamAnswer).stream)).to.equal('{"StatusCode":128,"Error":{"Message":"no disk"}}\n');
  });

  it("gets the answer to `--rm` when the node has released the container's volumes", async () => {
    const order: string[] = [];
    const control = {
      getTask: async () => ({ task: inRun(1, TASK_RUNNING) }),
      async *watch() {
        yield { events: [] };
        yield { events: [{ action: "remove", object: { object: { $case: "task", value: task } } }] };
        order.push("unreachable");
      },
    };
    const released = {
      ...local,
      async *watchContainers() {
        yield {};
        await sleep(5);
        order.push("released");
      },
    };
    const query = new URLSearchParams("condition=removed");
    const call = { params: { id: "web" }, query, version: 44, signal: new AbortController().signal };
    const answer = await route.handle(fakeCall(call), fakeApi({ control, local: released }));
    await text((answer as StreamAnswer).stream);
    expect(order).to.deep.equal(["released"]);
  });
});
