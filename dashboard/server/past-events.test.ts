import { expect } from "chai";
import { readPastEvents } from "#dashboard/server/past-events.ts";
import { NOW } from "#dashboard/testing/sample-cluster.ts";
import type { Cluster } from "#diagnosis/sources/sources.ts";
import { Event, type EventsRequest } from "#proto/gen/control.ts";

const DAY_MS = 86_400_000;

describe("past events of the dashboard", () => {
  /** Managers with one event each minute since `days` ago, in messages of 1,000. */
  const setup = (days: number) => {
    const requests: EventsRequest[] = [];
    const recorded = Array.from({ length: days * 1_440 }, (_, i) =>
      Event.fromPartial({ at: NOW - days * DAY_MS + i * 60_000, type: "node", action: i === 7 ? "down" : "ready" }),
    );
    const control = {
      async *events(request: EventsRequest) {
        requests.push(request);
        const events = recorded.filter(({ at }) => at >= request.since && at <= request.until);
        for (let i = 0; i === 0 || i < events.length; i += 1_000)
          yield { events: events.slice(i, i + 1_000), missingBefore: request.since === 0 && i === 0 ? 5 : 0 };
      },
    };
    const cluster = { control: async () => control, now: () => NOW } as unknown as Cluster;
    const read = (until: number, kind = "") => readPastEvents(cluster, until, { kind }, new AbortController().signal);
    return { read, requests, recorded };
  };

  it("are read from a short time before, if that has enough of them", async () => {
    const { read, requests, recorded } = setup(3);
    const { events, next } = await read(NOW - DAY_MS);
    expect([events.length, events[0]!.at, next]).to.deep.equal([400, NOW - DAY_MS, NOW - DAY_MS - 399 * 60_000 - 1]);
    expect(requests.map(({ since }) => (NOW - DAY_MS - since) / 3_600_000)).to.deep.equal([1, 8]);
    expect(recorded[0]!.at).to.be.lessThan(requests[1]!.since);
  });

  it("are read back to the first one if they are rare, and say since when some are missing", async () => {
    const { read, requests } = setup(3);
    const { events, ...rest } = await read(0, "wrong");
    expect(events.map(({ action }) => action)).to.deep.equal(["down"]);
    expect(rest).to.deep.equal({ next: 0, missingBefore: 5 });
    expect(requests.at(-1)).to.include({ since: 0, until: NOW, follow: false });
  });
});
