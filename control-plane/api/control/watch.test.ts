import { expect } from "chai";
import { watchState } from "#control-plane/api/control/watch.ts";
import { KEPT_EVENTS } from "#control-plane/state/history.ts";
import { createState } from "#control-plane/state/state.ts";
import type { State, StateBatch } from "#control-plane/state/types.ts";
import { type WatchRequest, WatchResponse } from "#proto/gen/control.ts";
import { Cluster, HostCertificate, Task } from "#proto/gen/types.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

describe("watch", () => {
  const setup = (
    selectors: WatchRequest["selectors"] = [],
    { state = createState(), since }: { state?: State; since?: number } = {},
  ) => {
    const listeners = new Set<object>();
    const watched = {
      watch(listener: (batch: StateBatch) => void) {
        listeners.add(listener);
        const stop = state.watch(listener);
        return () => {
          listeners.delete(listener);
          stop();
        };
      },
      get index() {
        return state.index;
      },
      since: state.since.bind(state),
      all: state.all.bind(state),
    };
    const controller = new AbortController();
    const context: RpcContext = {
      peer: undefined,
      address: "",
      signal: controller.signal,
      reset: () => {},
    };
    const events = watchState(watched, { selectors, since }, context);
    let commands = 0;
    const put = (id: string, serviceId = "s"): void => {
      const tx = state.begin();
      tx.put("task", { ...(tx.get("task", id) ?? Task.fromPartial({ id, serviceId })), slot: ++commands });
      state.apply(state.index + 1, { id: `c${state.index}`, time: 1, changes: tx.changes() });
    };
    return { state, events, put, controller, listeners: () => listeners.size };
  };
  const selector = (more: object) => ({ table: "", id: "", serviceId: "", nodeId: "", ...more });

  it("sends no keys of certificates or of their issuers", async () => {
    const state = createState();
    const write = (id: string): void => {
      const tx = state.begin();
      const key = { keyPem: "PRIVATE" };
      tx.put("certificate", HostCertificate.fromPartial({ id, issued: key, order: key }));
      tx.put("cluster", Cluster.fromPartial({ ...tx.cluster(), id: "c", issuers: { account: key, localCa: key } }));
      state.apply(state.index + 1, { id, time: 1, changes: tx.changes() });
    };
    write("a.test");
    state.restore(state.index, [...state.snapshot()]);
    const { events, controller } = setup([], { state, since: 0 });
    const received = [await events.next(), await events.next()];
    write("b.test");
    received.push(await events.next());
    controller.abort();
    expect(received.map(({ value }) => value.events.length)).to.deep.equal([1, 0, 1]);
    expect(JSON.stringify(received)).not.to.include("PRIVATE");
    expect(state.get("certificate", "a.test")?.issued?.keyPem).to.equal("PRIVATE");
  });

  it("splits a large change, and gives its version only to the last message", async () => {
    const { state, events } = setup();
    await events.next();
    const tx = state.begin();
    for (const id of ["a", "b"]) tx.put("task", Task.fromPartial({ id, stack: "x".repeat(5 << 20) }));
    state.apply(1, { id: "c", time: 1, changes: tx.changes() });
    for (const version of [0, 1]) {
      const { value } = await events.next();
      expect([value.version, value.events.length]).to.deep.equal([version, 1]);
    }
  });

  it("does not compare each change with each selector", async () => {
    let looks = 0;
    const counted = (id: string) => ({
      ...selector({ table: "task" }),
      get id() {
        looks++;
        return id;
      },
    });
    const { events, put } = setup([counted("a"), counted("b"), selector({ serviceId: "other" })]);
    await events.next();
    looks = 0;
    put("c");
    put("b");
    put("d", "other");
    const next = async () => ((await events.next()).value as WatchResponse).events[0]!.object!.object!.value.id;
    expect([await next(), await next(), looks]).to.deep.equal(["b", "d", 0]);
  });

  it("reports every change after its first message", async () => {
    const { events, put } = setup();
    put("before");
    const first = await events.next();
    expect(first.value).to.deep.equal(WatchResponse.fromPartial({ version: 1 }));
    put("a");
    put("a");
    put("b");
    const versions = [];
    for (let i = 0; i < 3; i++) {
      const { version, events: found } = (await events.next()).value as WatchResponse;
      versions.push([version, found[0]!.action]);
    }
    expect(versions).to.deep.equal([
      [2, "create"],
      [3, "update"],
      [4, "create"],
    ]);
  });

  it("reports only changes that match the selectors", async () => {
    const { events, put } = setup([selector({ serviceId: "x" }), selector({ table: "task", id: "b" })]);
    await events.next();
    put("a");
    put("b");
    put("c", "x");
    for (const id of ["b", "c"])
      expect(((await events.next()).value as WatchResponse).events[0]!.object!.object!.value).to.have.property(
        "id",
        id,
      );
  });

  it("releases everything when the client disconnects, before the first message or later", async () => {
    const { events, controller, listeners } = setup();
    await events.next();
    expect(listeners()).to.equal(1);
    const waiting = events.next();
    controller.abort();
    expect((await waiting).done).to.equal(true);
    expect(listeners()).to.equal(0);
    const early = setup();
    early.controller.abort();
    for await (const _ of early.events);
    expect(early.listeners()).to.equal(0);
  });

  const fails = async (events: AsyncIterator<WatchResponse>): Promise<unknown> => {
    for (;;) {
      const step = await events.next().catch((e: unknown) => e);
      if (step instanceof Error) return step;
    }
  };

  it("fails when the state is restored from a snapshot, so that the client starts again", async () => {
    const { state, events, put, listeners } = setup();
    put("a");
    await events.next();
    put("b");
    state.restore(9, state.snapshot());
    const error = await fails(events);
    expect(error).to.include({ code: "unavailable", retryable: true });
    expect(listeners()).to.equal(0);
  });

  it("fails if the client reads too slowly, and buffers nothing more for it", async () => {
    const { events, put, listeners } = setup();
    await events.next();
    const long = "x".repeat(1 << 20);
    for (let i = 0; i < 20; i++) put(`a${i}`, long);
    expect(listeners()).to.equal(0);
    const step = await events.next().catch((e: unknown) => e);
    expect(step)
      .to.have.property("message")
      .that.matches(/^the client has not read \d+ MiB of changes/);
  });

  describe("after a client was disconnected", () => {
    const take = async (events: AsyncIterator<WatchResponse>, count: number): Promise<WatchResponse[]> => {
      const taken: WatchResponse[] = [];
      while (taken.length < count) taken.push((await events.next()).value);
      return taken;
    };
    const textOf = ({ version, events, snapshot }: WatchResponse): string => {
      const changes = events.map(({ action, object }) => `${action} ${(object!.object!.value as Task).id}`);
      return `${snapshot ? "snapshot " : ""}${version} ${changes}`.trim();
    };

    for (const [since, expected] of [
      [0, ["0", "1 create a", "2 create b", "3 update a", "4 create c", "5 create new"]],
      [2, ["2", "3 update a", "4 create c", "5 create new"]],
      [4, ["4", "5 create new"]],
    ] as const)
      it(`reports exactly the missed changes since version ${since}, then new ones`, async () => {
        const { state, put } = setup();
        for (const id of ["a", "b", "a", "c"]) put(id);
        const { events } = setup([], { state, since });
        const first = await take(events, 1);
        put("new");
        expect([...first, ...(await take(events, expected.length - 1))].map(textOf)).to.deep.equal(expected);
      });

    it("misses no change while the client reads the missed ones", async () => {
      const { state, put } = setup();
      for (const id of ["a", "b"]) put(id);
      const { events } = setup([], { state, since: 0 });
      await take(events, 2);
      put("c");
      expect((await take(events, 2)).map(textOf)).to.deep.equal(["2 create b", "3 create c"]);
    });

    it("sends all objects if the client was away for too long, then new changes", async () => {
      const { state, put } = setup();
      for (let i = 0; i <= 2 * KEPT_EVENTS; i++) put(`t${i % 700}`);
      expect(state.since(1)).to.equal(undefined);
      const { events } = setup([selector({ table: "task" })], { state, since: 1 });
      const pieces = await take(events, 2);
      put("t0");
      expect(pieces.map(({ snapshot, events: { length } }) => [snapshot, length])).to.deep.equal([
        [true, 500],
        [true, 200],
      ]);
      const version = state.index - 1;
      expect((await take(events, 2)).map(textOf)).to.deep.equal([`${version}`, `${version + 1} update t0`]);
    });

    it("sends all objects if the manager itself started from a snapshot", async () => {
      const { state, put } = setup();
      for (const id of ["a", "b"]) put(id);
      const other = createState();
      other.restore(2, state.snapshot());
      const { events } = setup([], { state: other, since: 1 });
      expect((await take(events, 2)).map(textOf)).to.deep.equal(["snapshot 2 create a,create b", "2"]);
      const current = setup([], { state: other, since: 2 });
      expect((await take(current.events, 1)).map(textOf)).to.deep.equal(["2"]);
    });

    it("does not repeat changes if the new manager is behind the previous one", async () => {
      const { state, put } = setup();
      put("a");
      const { events } = setup([], { state, since: 3 });
      expect((await take(events, 1)).map(textOf)).to.deep.equal(["3"]);
      for (const id of ["b", "c", "d"]) put(id);
      expect((await take(events, 1)).map(textOf)).to.deep.equal(["4 create d"]);
    });

    it("sends no secrets of the cluster in snapshots", async () => {
      const state = createState();
      const tx = state.begin();
      tx.put("cluster", Cluster.fromPartial({ id: "c", caKeyPem: Buffer.from("key"), joinTokenManager: "token" }));
      state.apply(1, { id: "c", time: 1, changes: tx.changes() });
      const restored = createState();
      restored.restore(1, state.snapshot());
      const { events } = setup([], { state: restored, since: 0 });
      const cluster = (await take(events, 1))[0]!.events[0]!.object!.object!.value as Cluster;
      expect([cluster.caKeyPem.length, cluster.joinTokenManager]).to.deep.equal([0, ""]);
    });
  });
});
