import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { fakeControl } from "#client/testing/fake-control.ts";
import { Event, type EventsRequest, EventsResponse } from "#proto/gen/control.ts";
import { FakeCluster, NOW, tsctl } from "#tsctl/testing/fake-cluster.ts";

const event = (name: string, fields: Partial<Event> = {}): Event =>
  Event.fromPartial({
    at: NOW - 60_000,
    type: "task",
    action: "start",
    id: `id-${name}`,
    name,
    service: name.split(".")[0]!,
    serviceId: `id-${name.split(".")[0]}`,
    node: "node-1",
    ...fields,
  });

/** Runs `tsctl events`. Each array in `streams` is what one stream sends before it breaks, or ends if it is the last. */
const run = async (args: string[], ...streams: (Event[] | Partial<EventsResponse>)[][]) => {
  const requests: EventsRequest[] = [];
  let version = 0;
  const events = async function* (request: EventsRequest, { signal }: { signal: AbortSignal }) {
    const stream = streams[requests.length] ?? [];
    requests.push(request);
    for (const part of stream)
      yield EventsResponse.fromPartial({ version: ++version, ...(Array.isArray(part) ? { events: part } : part) });
    if (requests.length < streams.length) throw new TswarmError("unavailable", "the leader has changed");
    if (request.follow && request.until === 0) throw new TswarmError("forbidden", "the test is over");
    if (request.follow)
      await new Promise<void>((resolve) => {
        if (signal.aborted) resolve();
        signal.addEventListener("abort", () => resolve(), { once: true });
      });
  };
  const control = fakeControl({ events });
  return { ...(await tsctl(new FakeCluster(), ["events", ...args], { control })), requests };
};

describe("tsctl events", () => {
  it("shows what happened in the last minutes", async () => {
    const failed = event("web.1", { action: "die", reason: "non-zero exit (3)\x1b" });
    const { out, err, requests } = await run([], [[failed, event("node-3", { type: "node", action: "down" })]]);
    expect(out).to.equal(
      "2026-11-21T11:59:00.000Z task die web.1 on node-1: non-zero exit (3)\\u001b\n" +
        "2026-11-21T11:59:00.000Z node down node-3\n",
    );
    expect(err).to.equal("");
    expect(requests[0]).to.deep.include({ since: NOW - 600_000, until: 0, follow: false, filters: [] });
  });

  it("shows many similar events of a service in one line, unless --no-trunc is given", async () => {
    const started = [1, 2, 3, 4, 5].map((slot) => event(`web.${slot}`, { node: `node-${slot % 2}` }));
    const late = event("web.6", { at: NOW });
    const other = event("db.1");
    const all = [[...started.slice(0, 2), other, ...started.slice(2), late]];
    expect((await run([], all)).out.replaceAll(/^\S+ /gm, "")).to.equal(
      "task start web (5 tasks) on 2 nodes\ntask start db.1 on node-1\ntask start web.6 on node-1\n",
    );
    expect((await run(["--no-trunc"], all)).out.match(/task start web\.\d/g)).to.have.length(6);
  });

  it("continues after the last event when the leader changes", async () => {
    const { out, requests } = await run(["-f", "--no-trunc"], [[event("a")], [event("b")]], [[event("c")]]);
    expect(out.match(/start \w/g)).to.deep.equal(["start a", "start b", "start c"]);
    expect(requests.map(({ after, follow }) => [after, follow])).to.deep.equal([
      [undefined, true],
      [2, true],
    ]);
  });

  it("follows the events until a time in the future", async () => {
    const { out, code, requests } = await run(["--until", new Date(NOW + 5_000).toISOString()], [[event("a")]]);
    expect(out).to.include("start a");
    expect(code).to.equal(0);
    expect(requests[0]).to.deep.include({ follow: true, until: NOW + 5_000 });
  });

  it("has the fields of Docker in templates and JSON", async () => {
    const died = event("web.1", { action: "die", exitCode: 3, image: "localhost/web:1" });
    const template = "{{.Type}} {{.Action}} {{.Actor.Attributes.exitCode}} {{json .Actor.ID}}";
    expect((await run(["--format", template], [[died]])).out).to.equal('task die 3 "id-web.1"\n');
    const shown = JSON.parse((await run(["--format", "json"], [[died]])).out);
    expect(shown).to.deep.include({ Type: "task", Action: "die", scope: "swarm", time: (NOW - 60_000) / 1_000 });
    expect(shown.Actor.Attributes).to.include({ name: "web.1", node: "node-1", image: "localhost/web:1" });
  });

  it("passes filters and times to the managers, and refuses wrong ones", async () => {
    const { requests } = await run(
      ["--since", "2h", "--until", "1h", "--filter", "type=node", "--filter", "type=service", "--filter", "event=down"],
      [],
    );
    expect(requests[0]).to.deep.include({ since: NOW - 7_200_000, until: NOW - 3_600_000, follow: false });
    expect(requests[0]!.filters).to.deep.equal([
      { key: "type", values: ["node", "service"] },
      { key: "event", values: ["down"] },
    ]);
    expect((await run(["--filter", "colour=red"])).err).to.match(/there is no filter "colour"/);
    expect((await run(["--until", "tomorrow"])).err).to.match(/--until.*"tomorrow" is not a time/s);
  });

  it("says when events are missing, and how to see older ones", async () => {
    expect((await run([], [])).err).to.match(/^No events in the last 10 minutes\. Use --since/);
    const { err } = await run(["--since", "1h"], [{ missingBefore: NOW }]);
    expect(err).to.equal("warning: events before 2026-11-21T12:00:00.000Z may be missing\n");
  });
});
