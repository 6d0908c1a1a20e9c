import { expect } from "chai";
import { type EventSelection, pageOf, shownEvents } from "#dashboard/model/events.ts";
import { historyOf } from "#dashboard/model/history.ts";
import { NOW, sampleTask } from "#dashboard/testing/sample-cluster.ts";
import type { EventRecord } from "#diagnosis/records/records.ts";

const MINUTE = 60_000;
const HOUR_AGO = NOW - 60 * MINUTE;

const event = (minutesAgo: number, action: string, id: string, more: Partial<EventRecord> = {}): EventRecord => ({
  at: NOW - minutesAgo * MINUTE,
  ...{ type: "task", action, id, name: "web.1", service: "web", node: "node-1", image: "localhost/web:42" },
  ...{ reason: "", user: "" },
  ...more,
});

const strip = (segments: ReturnType<typeof historyOf>) =>
  segments.map(({ look, from, to }) => `${look} ${(NOW - from) / MINUTE}-${(NOW - to) / MINUTE}`);

describe("history of a slot", () => {
  it("shows a crash loop as a comb", () => {
    const events = [event(30, "start", "a"), event(20, "die", "a"), event(15, "start", "b"), event(5, "die", "b")];
    const segments = historyOf(
      { isUpdating: false, version: 1 },
      sampleTask(),
      [],
      { events, since: 0 },
      HOUR_AGO,
      NOW,
    );
    expect(strip(segments)).to.deep.equal(["running 30-20", "failed 20-15", "running 15-5", "failed 5-0"]);
  });

  it("shows a task as running after a backup has stopped it", () => {
    const events = [event(19, "start", "a"), event(20, "stop", "a"), event(30, "start", "a")];
    const segments = historyOf(
      { isUpdating: false, version: 1 },
      sampleTask(),
      [],
      { events, since: 0 },
      HOUR_AGO,
      NOW,
    );
    expect(strip(segments)).to.deep.equal(["running 30-0"]);
  });

  it("shows no failure after a completed job", () => {
    const events = [event(30, "start", "a"), event(20, "die", "a", { code: "completed" })];
    const segments = historyOf(
      { isUpdating: false, version: 1 },
      sampleTask(),
      [],
      { events, since: 0 },
      HOUR_AGO,
      NOW,
    );
    expect(strip(segments)).to.deep.equal(["running 30-20"]);
  });

  it("shows an update: the old task, the start, and the new one", () => {
    const old = sampleTask({ state: "stopped", isWanted: false, since: NOW - 4 * MINUTE });
    const next = sampleTask({ version: 2, createdAt: NOW - 4 * MINUTE, since: NOW - 3 * MINUTE });
    const tasks = Object.entries({ old, next });
    const segments = historyOf({ isUpdating: true, version: 2 }, next, tasks, { events: [], since: 0 }, HOUR_AGO, NOW);
    expect(strip(segments)).to.deep.equal(["running 60-4", "starting 4-3", "new 3-0"]);
  });

  it("shows a task as running if the event of its start is forgotten", () => {
    const lost = sampleTask({ state: "failed", since: NOW - 50 * MINUTE });
    const second = sampleTask({ state: "stopped", createdAt: NOW - 49 * MINUTE, since: NOW - 4 * MINUTE });
    const third = sampleTask({ createdAt: NOW - 4 * MINUTE, since: NOW - 3 * MINUTE });
    const recorded = { events: [], since: NOW - 10 * MINUTE };
    const tasks = Object.entries({ lost, second, third });
    const segments = historyOf({ isUpdating: false, version: 1 }, third, tasks, recorded, HOUR_AGO, NOW);
    expect(strip(segments)).to.deep.equal([
      "running 60-50",
      "failed 50-49",
      "running 49-4",
      "starting 4-3",
      "running 3-0",
    ]);
  });
});

describe("events of the dashboard", () => {
  it("are one line if they repeat, or happen to many tasks", () => {
    const crashes = [1, 2, 3].map((minute) => event(minute, "die", "a", { reason: "exit 1" }));
    const starts = [1, 2, 3, 4, 5].map((slot) =>
      event(10, "start", `s${slot}`, { name: `api.${slot}`, service: "api" }),
    );
    const lines = shownEvents({ events: [...crashes, ...starts], nodes: [] });
    expect(lines.map(({ kind, name, text, times }) => [kind, name, text, times])).to.deep.equal([
      ["wrong", "web.1", "ended on node-1: exit 1", 3],
      ["change", "api", "5 tasks started", 1],
    ]);
  });

  it("name no node if they were repeated on different ones", () => {
    const events = ["node-1", "node-2"].map((node, i) => event(i, "die", node, { reason: "exit 1", node }));
    expect(shownEvents({ events, nodes: [] })[0]).to.include({ text: "ended: exit 1", times: 2 });
  });

  it("are in pages that neither lose nor repeat one", () => {
    // Three at a time, newest first.
    const all = Array.from({ length: 1_000 }, (_, i) => event(Math.floor(i / 3), i % 2 ? "die" : "start", `${i}`));
    const pages = (selection: EventSelection): string[][] => {
      const found: string[][] = [];
      for (let until = NOW; until > 0;) {
        const { events, next } = pageOf(
          all.filter(({ at }) => at <= until),
          selection,
        );
        found.push(events.map(({ id }) => id));
        until = next;
      }
      return found;
    };
    expect(pages({}).map(({ length }) => length)).to.deep.equal([402, 402, 196]);
    expect(pages({}).flat()).to.deep.equal(all.map(({ id }) => id));
    expect(pages({ kind: "wrong" }).flat()).to.have.length(500);
    expect(pages({ find: "STARTED" }).flat()).to.have.length(500);
    expect(pages({ find: "nothing" })).to.deep.equal([[]]);
  });

  it("are sentences about all types of objects", () => {
    const types = ["network", "secret", "container"].map((type, i) =>
      event(i, type === "container" ? "destroy" : "create", type, { type, name: type[0]!, service: "", node: "" }),
    );
    const lines = shownEvents({ events: types, nodes: [] }).map(({ name, text }) => `${name} ${text}`);
    expect(lines).to.deep.equal(["n was created", "s secret was created", "c was removed"]);
  });
});
