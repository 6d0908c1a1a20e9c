import { expect } from "chai";
import { eventsSource } from "#dashboard/server/events-source.ts";
import { NOW } from "#dashboard/testing/sample-cluster.ts";
import { createFeed } from "#diagnosis/sources/feed.ts";
import type { Cluster } from "#diagnosis/sources/sources.ts";
import { Event } from "#proto/gen/control.ts";

describe("recent events of the dashboard", () => {
  it("are not displaced by those of a large service", async () => {
    const event = (type: string, name: string, service: string, at = NOW) =>
      Event.fromPartial({ type, name, service, at });
    const early = [
      event("task", "old.1", "old", NOW - 7_200_000),
      event("node", "n1", ""),
      event("task", "db.1", "db"),
    ];
    const many = Array.from({ length: 3_000 }, (_, i) => event("task", `big.${i + 1}`, "big"));
    const control = {
      async *events() {
        yield { version: 1, events: early };
        yield { version: 2, events: many };
      },
    };
    const feed = createFeed("");
    const cluster = { control: async () => control, now: () => NOW } as unknown as Cluster;
    const context = { cluster, feed, signal: new AbortController().signal, isCurrent: () => {} };
    await eventsSource.read(context).catch(() => {});
    const names = [...feed.all("event").values()].map(({ name }) => name);
    expect(names).to.have.length(2_000);
    expect([...names.slice(0, 3), names.at(-1)]).to.deep.equal(["n1", "db.1", "big.1003", "big.3000"]);
  });
});
