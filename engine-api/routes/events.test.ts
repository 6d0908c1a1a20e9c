import { once } from "node:events";
import { text } from "node:stream/consumers";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { createQueue } from "#base/queue.ts";
import { createEventLog } from "#engine-api/event-log.ts";
import type { StreamAnswer } from "#engine-api/http/route.ts";
import { eventRoutes } from "#engine-api/routes/events.ts";
import { fakeApi, fakeCall } from "#engine-api/testing/fake-api.ts";
import { type DockerEvent, dockerEvent } from "#engine-api/translate/events.ts";

describe("events", () => {
  it("are not kept without limit for a client that does not read", async () => {
    const stop = new AbortController();
    const never = { [Symbol.asyncIterator]: () => ({ next: () => new Promise<never>(() => {}) }) };
    const local = fakeApi({ local: { watchContainers: () => never, watchVolumes: () => never } }).local;
    const events = createEventLog(local, silentLogger);
    const api = fakeApi({ local, events, control: { events: () => never } });
    const call = fakeCall({ query: new URLSearchParams(), signal: stop.signal });
    const { stream } = (await eventRoutes[0]!.handle(call, api)) as StreamAnswer;
    const lines = stream[Symbol.asyncIterator]();
    const first = lines.next();
    const settle = () => new Promise((resolve) => setImmediate(resolve));
    for (let i = 0; i < 20_000; i++) {
      events.add(dockerEvent("container", "die", "a", {}, i));
      if (i % 100 === 0) await settle();
    }
    await first;
    const rest = (async () => {
      for (;;) await lines.next();
    })();
    expect(await rest.catch(String)).to.contain("the client has not read the events");
    stop.abort();
  });

  for (const [when, offsetMs] of [
    ["has passed", -5],
    ["passes", 5],
  ])
    it(`include those that wait for a container's output when \`until\` ${when}`, async () => {
      const never = { [Symbol.asyncIterator]: () => ({ next: () => new Promise(() => {}) }) };
      const { local } = fakeApi({ local: { watchContainers: () => never, watchVolumes: () => never } });
      const events = createEventLog(local, silentLogger);
      const until = Date.now() + offsetMs;
      const sent = events.holdEnd("a");
      const happen = () => {
        events.add(dockerEvent("container", "die", "a", {}, until - 20));
        events.add(dockerEvent("container", "die", "a", {}, until - 2));
        events.add(dockerEvent("container", "start", "b", {}, until - 1));
        events.add(dockerEvent("container", "late", "b", {}, until + 1));
      };
      if (offsetMs < 0) happen();
      const call = fakeCall({
        query: new URLSearchParams({ since: ((until - 10) / 1000).toFixed(3), until: (until / 1000).toFixed(3) }),
      });
      const api = fakeApi({ local, events, control: { async *events() {} } });
      const { stream } = await eventRoutes[0].handle(call, api);
      if (offsetMs > 0) happen();
      setTimeout(sent, 50);
      const lines = await Array.fromAsync(stream);
      expect(lines.map((line) => JSON.parse(line).Action)).to.eql(["start", "die"]);
    });

  it("leave out those that were waiting before a client without `since` came", async () => {
    const never = () => ({ [Symbol.asyncIterator]: () => ({ next: () => new Promise(() => {}) }) });
    const { local } = fakeApi({ local: { watchContainers: never, watchVolumes: never } });
    const events = createEventLog(local, silentLogger);
    const sent = events.holdEnd("a");
    events.add(dockerEvent("container", "die", "a", {}, Date.now()));
    const stop = new AbortController();
    const api = fakeApi({ local, events, control: { events: never } });
    const { stream } = await eventRoutes[0].handle(fakeCall({ signal: stop.signal }), api);
    events.add(dockerEvent("container", "start", "a", {}, Date.now()));
    sent();
    const { value } = await stream.next();
    stop.abort();
    expect(JSON.parse(value).Action).to.equal("start");
  });

  it("continue after the last one when the leader changes", async () => {
    const stop = new AbortController();
    const requests: (number | undefined)[] = [];
    const cluster = {
      async *events({ after }: { after?: number }) {
        requests.push(after);
        const version = requests.length;
        yield { version, events: [{ type: "service", action: `update ${version}`, id: "s", name: "web", at: 1 }] };
        if (version === 1) throw new TswarmError("unavailable", "the leader has changed");
        if (version === 3) await once(stop.signal, "abort");
      },
    };
    const own = { recorded: [], held: new Set(), live: createQueue<DockerEvent>() };
    const following = fakeApi({ control: cluster, events: { follow: () => own } });
    const call = fakeCall({ query: new URLSearchParams(), signal: stop.signal });
    const { stream } = (await eventRoutes[0]!.handle(call, following)) as StreamAnswer;
    const seen: string[] = [];
    for await (const each of stream) {
      seen.push(JSON.parse(String(each)).Action);
      if (seen.length === 3) stop.abort();
    }
    expect(seen).to.deep.equal(["update 1", "update 2", "update 3"]);
    expect(requests).to.deep.equal([undefined, 1, 2]);
  });

  it("are only those of the node on a worker", async () => {
    const stop = new AbortController();
    const refusing = {
      events() {
        throw new TswarmError("forbidden", "n1 is a worker");
      },
    };
    const own = { recorded, live: createQueue<DockerEvent>() };
    own.live.push(dockerEvent("container", "now", "c", {}, NOW));
    const worker = fakeApi({ control: refusing, events: { follow: () => own } });
    const call = fakeCall({ query: new URLSearchParams("since=1"), signal: stop.signal });
    const { stream } = (await eventRoutes[0]!.handle(call, worker)) as StreamAnswer;
    const seen: string[] = [];
    for await (const each of stream) {
      seen.push(JSON.parse(String(each)).Action);
      if (seen.length === 3) stop.abort();
    }
    expect(seen).to.deep.equal(["60", "30", "now"]);
  });
});

const NOW = Date.now();
const recorded = [60, 30].map((seconds) => dockerEvent("container", `${seconds}`, "c", {}, NOW - seconds * 1_000));

const control = {
  async *events() {
    yield { events: [] };
  },
};
const live = createQueue<DockerEvent>();
live.end();
const api = fakeApi({ control, events: { follow: () => ({ recorded, live }) } });

const ages = async (query: string): Promise<string[]> => {
  const call = fakeCall({ query: new URLSearchParams(query), signal: new AbortController().signal });
  const lines = await text(((await eventRoutes[0]!.handle(call, api)) as StreamAnswer).stream);
  return lines
    .split("\n")
    .filter((line) => line !== "")
    .map((line) => JSON.parse(line).Action);
};

describe("events until a time in the past", () => {
  const at = (seconds: number) => (NOW - seconds * 1_000) / 1_000;
  const table: readonly [string, string, string[]][] = [
    ["all", `until=${at(10)}`, ["60", "30"]],
    ["the first one", `until=${at(45)}`, ["60"]],
    ["a time span", `since=${at(45)}&until=${at(10)}`, ["30"]],
  ];
  for (const [what, query, expected] of table)
    it(`are recorded ones: ${what}`, async () => {
      expect(await ages(query)).to.deep.equal(expected);
    });
});
