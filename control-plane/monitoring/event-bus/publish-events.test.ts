import { expect } from "chai";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createState } from "#control-plane/state/state.ts";
import type { StateBatch, StateEvent } from "#control-plane/state/types.ts";
import { createEventLog } from "#control-plane/store/events/event-log.ts";
import { Network } from "#proto/gen/types.ts";
import { busMessage, parseId } from "./cloud-event.ts";
import { type BusConnection, publishEvents } from "./publish-events.ts";

const CLUSTER = { id: "c1", name: "lab" };
const turn = () => new Promise((resolve) => setImmediate(resolve));

/** A log to which `add` appends the creation of this many networks, in one command. */
const createLog = () => {
  let apply: (batch: StateBatch) => void = () => {};
  let index = 0;
  const watch = (listener: typeof apply) => {
    apply = listener;
    return () => {};
  };
  const log = createEventLog({ ...createState(), watch });
  return {
    log,
    add(count: number) {
      index++;
      const create = (_: unknown, i: number): StateEvent => ({
        table: "network",
        action: "create",
        object: Network.fromPartial({ id: `${index}.${i}`, spec: { annotations: { name: `n${index}.${i}` } } }),
        previous: undefined,
      });
      apply({ index, time: index * 1_000, events: Array.from({ length: count }, create), restored: false });
    },
  };
};

/** Stores messages like a stream of JetStream. A connection fails after some messages if `failAfter` says so. */
const createBus = () => {
  const stored: { id: string; subject: string; at: number }[] = [];
  const connect = (failAfter = Number.POSITIVE_INFINITY): BusConnection & { fail(): void } => {
    let left = failAfter;
    const { promise: closed, resolve: fail } = Promise.withResolvers<void>();
    return {
      closed,
      fail,
      close: async () => fail(),
      offer: async () => false,
      maxBytes: 1 << 20,
      refusal: () => "",
      async lastStored() {
        const last = stored.at(-1);
        return last && { id: parseId(CLUSTER.id, last.id), at: last.at };
      },
      async publish({ id, subject, body }, previous) {
        await turn();
        if (left-- <= 0) throw new Error("connection lost");
        if (stored.some((message) => message.id === id)) return;
        if (previous !== undefined && stored.at(-1)?.id !== previous) throw new Error("wrong last message");
        stored.push({ id, subject, at: Date.parse(JSON.parse(body).time) });
      },
    };
  };
  return { stored, connect };
};

describe("event bus", () => {
  const publish = (bus: BusConnection, log: ReturnType<typeof createLog>["log"], onWaiting = (_: number) => {}) => {
    const stopping = new AbortController();
    const done = publishEvents(bus, { cluster: CLUSTER, log, signal: stopping.signal, onWaiting });
    // Most tests look at the result later.
    done.catch(() => {});
    return { done, stop: () => stopping.abort() };
  };

  it("gets each event once and in order, through lost connections and with two leaders at a time", async () => {
    const random = seededRandom(3);
    const { log, add } = createLog();
    const { stored, connect } = createBus();
    for (let round = 0; round < 60; round++) {
      add(1 + random.int(150));
      const leaders = [connect(random.int(300)), connect(random.int(300))].map((bus) => publish(bus, log));
      for (let i = 0; i < random.int(4); i++) await turn();
      add(3);
      for (let i = 0; i < random.int(4); i++) await turn();
      for (const { stop } of leaders) stop();
      await Promise.allSettled(leaders.map(({ done }) => done));
    }
    const last = publish(connect(), log);
    while (stored.length < log.after(0).length) await turn();
    last.stop();
    await last.done;
    expect(stored.map(({ id }) => id)).to.deep.equal(log.after(0).map((entry) => busMessage(CLUSTER, entry).id));
  });

  it("continues after the time of the last message if that was deleted", async () => {
    const { log, add } = createLog();
    for (let i = 0; i < 3; i++) add(1);
    const { stored, connect } = createBus();
    const { done, stop } = publish({ ...connect(), lastStored: async () => ({ id: undefined, at: 2_000 }) }, log);
    while (stored.length === 0) await turn();
    stop();
    await done;
    expect(stored.map(({ subject }) => subject)).to.deep.equal(["tswarm.lab.events.network.create.n3.0"]);
  });

  it("fails when the connection is lost while there is nothing to publish", async () => {
    const bus = createBus().connect();
    const { done } = publish(bus, createLog().log);
    await turn();
    bus.fail();
    expect(await done.catch((error: Error) => error.message)).to.equal("the connection was closed");
  });

  it("gets subjects without wildcards, spaces and empty parts", () => {
    const subjectOf = (name: string) => {
      const event = { type: "task", action: "die", name, at: 0 } as never;
      return busMessage({ id: "c", name: "a.b" }, { version: 1, ordinal: 0, event }).subject.replace(
        "tswarm.a_b.events.task.die.",
        "",
      );
    };
    expect(["web.1", "a b*>", ".x..y.", ""].map(subjectOf)).to.deep.equal(["web.1", "a_b__", "_.x._.y._", "_"]);
  });
});
