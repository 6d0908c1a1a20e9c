import { expect } from "chai";
import { streamEvents } from "#control-plane/api/control/events.ts";
import { createState } from "#control-plane/state/state.ts";
import type { EventRecord, State, StateBatch, StateEvent } from "#control-plane/state/types.ts";
import { createEventLog, KEPT_EVENTS } from "#control-plane/store/events/event-log.ts";
import { Event, EventsRequest, type EventsResponse } from "#proto/gen/control.ts";
import { type DeepPartial, Network, Task, TaskState } from "#proto/gen/types.ts";

describe("event stream", () => {
  /** Two managers that apply the same commands. The time of each command is its index in seconds. */
  const setup = () => {
    const states: [State, State] = [createState(), createState()];
    const [first, second] = states;
    const logs = states.map((state) => createEventLog(state)) as [ReturnType<typeof createEventLog>, never];
    const commit = (write: (tx: ReturnType<State["begin"]>) => void): void => {
      const tx = first.begin();
      write(tx);
      const index = first.index + 1;
      for (const state of states) state.apply(index, { id: `c${index}`, time: index * 1_000, changes: tx.changes() });
    };
    const create = (name: string): void =>
      commit((tx) => tx.put("network", Network.fromPartial({ id: name, spec: { annotations: { name } } })));
    return { first, second, logs, commit, create };
  };

  const open = (log: ReturnType<typeof createEventLog>, fields: DeepPartial<EventsRequest> = {}) => {
    const controller = new AbortController();
    const stream = streamEvents(log, EventsRequest.fromPartial(fields), { signal: controller.signal });
    return { controller, stream };
  };
  const names = ({ events }: EventsResponse): string[] => events.map(({ name }) => name);
  const readAll = async (log: ReturnType<typeof createEventLog>, fields?: DeepPartial<EventsRequest>) => {
    const found: string[] = [];
    for await (const response of open(log, fields).stream) found.push(...names(response));
    return found;
  };

  it("returns the recorded events of a time range", async () => {
    const { logs, create } = setup();
    for (const name of ["a", "b", "c", "d"]) create(name);
    expect(await readAll(logs[0])).to.deep.equal(["a", "b", "c", "d"]);
    expect(await readAll(logs[0], { since: 2_000, until: 3_000 })).to.deep.equal(["b", "c"]);
  });

  it("continues on another manager without losing or repeating events", async () => {
    const { logs, create } = setup();
    create("a");
    const before = open(logs[0], { follow: true });
    const first = (await before.stream.next()).value as EventsResponse;
    create("b");
    const second = (await before.stream.next()).value as EventsResponse;
    expect([names(first), names(second)]).to.deep.equal([["a"], ["b"]]);
    before.controller.abort();
    expect(await before.stream.next()).to.include({ done: true });
    create("c");
    const after = open(logs[1], { follow: true, after: second.version });
    expect(names((await after.stream.next()).value as EventsResponse)).to.deep.equal(["c"]);
    const waiting = after.stream.next();
    create("d");
    expect(names((await waiting).value as EventsResponse)).to.deep.equal(["d"]);
    after.controller.abort();
  });

  it("filters events, and refuses unknown filters, types and events", async () => {
    const { logs, commit, create } = setup();
    create("back");
    commit((tx) => {
      const task = {
        name: "web.1",
        serviceId: "db0123456789abcdefghijklm",
        serviceName: "web",
        stack: "shop",
        status: { state: 448 },
      } as const;
      tx.put("task", Task.fromPartial({ ...task, id: "t1", nodeId: "n1" }));
      tx.put("task", Task.fromPartial({ id: "t2", name: "box", nodeId: "n2", status: { state: 448 } }));
    });
    commit((tx) => {
      for (const task of tx.all("task")) tx.put("task", { ...task, status: { ...task.status!, state: 512 } });
    });
    const select = (...filters: [string, ...string[]][]) =>
      readAll(logs[0], { filters: filters.map(([key, ...values]) => ({ key, values })) });
    for (const [filter, expected] of [
      [["type", "network"], ["back"]],
      [["type", "task"], ["web.1"]],
      [
        ["type", "container"],
        ["web.1", "box"],
      ],
      [
        ["type", "task", "network"],
        ["back", "web.1"],
      ],
      [
        ["event", "start"],
        ["web.1", "box"],
      ],
      [["service", "WEB"], ["web.1"]],
      [["service", "db0123456789"], ["web.1"]],
      [["service", "db"], []],
      [["node", "n2"], ["box"]],
      [["stack", "shop"], ["web.1"]],
      [["container", "box"], ["box"]],
      [["network", "back"], ["back"]],
      [["service", ""], []],
    ] as [[string, ...string[]], string[]][])
      expect(await select(filter), filter.join(" ")).to.deep.equal(expected);
    expect(await select(["event", "start"], ["node", "n1"])).to.deep.equal(["web.1"]);
    for (const [filter, message] of [
      [["colour", "red"], /there is no such filter.*Use type, event/s],
      [["type", "image"], /there is no type "image".*service, task/s],
      [["event", "explode"], /there is no event "explode"/],
    ] as [[string, string], RegExp][]) {
      const error = await select(filter).catch((thrown: Error) => thrown);
      expect(error).to.have.property("message").that.matches(message);
    }
  });

  it("says since when events are complete if the manager started from an old snapshot", async () => {
    const { first, logs, create } = setup();
    for (const name of ["a", "b"]) create(name);
    first.restore(2, first.snapshot());
    create("c");
    const read = async (fields: DeepPartial<EventsRequest>) => (await open(logs[0], fields).stream.next()).value;
    expect(await read({})).to.deep.include({ missingBefore: 2_000, version: 3 });
    expect(await read({ after: 1 })).to.deep.include({ missingBefore: 2_000 });
    expect(await read({ after: 2 })).to.deep.include({ missingBefore: 0 });
    expect(await read({ since: 2_500 })).to.deep.include({ missingBefore: 0 });
  });

  it("keeps the events of a manager that restarts, or gets a snapshot from another one", async () => {
    const { first, logs, create } = setup();
    for (let i = 0; i < 1_200; i++) create(`n${i}`);
    const restarted = createState();
    const log = createEventLog(restarted);
    restarted.restore(1_200, first.snapshot(logs[0].record()));
    const texts = ({ recorded }: EventRecord) =>
      recorded.map(({ version, event }) => [version, Event.encode(event).finish()]);
    expect(texts(log.record())).to.deep.equal(texts(logs[0].record()));
    expect(log.missingUntil).to.deep.equal({ version: 0, at: 0 });
  });

  it("keeps the other events when many tasks start or one fails again and again, and sends them in parts", async () => {
    let apply: (batch: StateBatch) => void = () => {};
    const watch = (listener: typeof apply) => {
      apply = listener;
      return () => {};
    };
    const log = createEventLog({ ...createState(), get: () => undefined, watch });
    const add = (index: number, events: readonly StateEvent[]): void =>
      apply({ index, time: index, events, restored: false });
    const network = Network.fromPartial({ id: "a", spec: { annotations: { name: "a" } } });
    add(1, [{ table: "network", action: "create", object: network, previous: undefined }]);
    const previous = Task.fromPartial({ name: "web.1", serviceId: "web", status: { state: TaskState.TASK_STARTING } });
    const object = { ...previous, status: { ...previous.status!, state: TaskState.TASK_RUNNING } };
    const start: StateEvent = { table: "task", action: "update", object, previous };
    const failed = { ...previous, status: { ...previous.status!, state: TaskState.TASK_FAILED } };
    const die: StateEvent = { table: "task", action: "update", object: failed, previous };
    for (let index = 2; index < 20; index++) add(index, new Array(1_500).fill(index % 2 ? start : die));
    const sizes: number[] = [];
    const found: string[] = [];
    for await (const response of open(log).stream) {
      sizes.push(response.events.length);
      found.push(...names(response));
    }
    expect(found[0]).to.equal("a");
    expect(found.length).to.be.within(KEPT_EVENTS, 2 * KEPT_EVENTS);
    expect(Math.max(...sizes)).to.be.within(1_000, 2_500);
  });

  it("sends all kept events, also those that are older than dropped ones", async () => {
    let apply: (batch: StateBatch) => void = () => {};
    const watch = (listener: typeof apply) => {
      apply = listener;
      return () => {};
    };
    const log = createEventLog({ ...createState(), get: () => undefined, watch });
    const task = Task.fromPartial({ name: "web.1", serviceId: "web", status: { state: TaskState.TASK_STARTING } });
    const running = { ...task, status: { ...task.status!, state: TaskState.TASK_RUNNING } };
    const start: StateEvent = { table: "task", action: "update", object: running, previous: task };
    for (let index = 1; index <= 2_500; index++) {
      const network = Network.fromPartial({ id: `n${index}`, spec: { annotations: { name: `n${index}` } } });
      const create: StateEvent = { table: "network", action: "create", object: network, previous: undefined };
      apply({ index, time: index, events: [create, ...new Array(10).fill(start)], restored: false });
    }
    const found: string[] = [];
    const missing: number[] = [];
    for await (const response of open(log).stream) {
      found.push(...names(response).filter((name) => name.startsWith("n")));
      if (response.missingBefore > 0) missing.push(response.missingBefore);
    }
    expect(found).to.have.length(2_500);
    expect(missing).to.have.length(1);
  });

  it("tells clients when events could not be described", async () => {
    let apply: (batch: StateBatch) => void = () => {};
    const watch = (listener: typeof apply) => {
      apply = listener;
      return () => {};
    };
    const log = createEventLog({ ...createState(), watch });
    apply({ index: 3, time: 30, events: [undefined as never], restored: false });
    const responses: unknown[] = [];
    for await (const response of open(log).stream) responses.push(response);
    expect(responses).to.deep.equal([{ version: 3, events: [], missingBefore: 30 }]);
  });
});
