import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { readEvents, readLogs } from "#client/streams.ts";
import { fakeConnection, LOST, scripted } from "#client/testing/changing-leaders.ts";
import { EventsRequest, LogLine, LogsRequest } from "#proto/gen/control.ts";

describe("a log across changes of the leader", () => {
  const following = LogsRequest.fromPartial({ ref: "web", follow: true, tail: 2 });
  const linesOf = (taskId: string, ...times: number[]) => ({
    lines: times.map((atUs) => LogLine.fromPartial({ taskId, atUs })),
  });
  const read = async (request: LogsRequest, ...scripts: object[][]) => {
    const requests: LogsRequest[] = [];
    const responses = await Array.fromAsync(
      readLogs(fakeConnection({ logs: scripted(requests, ...scripts) }), request),
    );
    return { requests, times: responses.flatMap(({ lines }) => lines.map(({ atUs }) => atUs)) };
  };

  it("contains each line once, also those that were written meanwhile", async () => {
    const { requests, times } = await read(
      following,
      [linesOf("a", 4_000, 5_000), LOST],
      [linesOf("a", 5_000, 5_000, 6_000), linesOf("b", 7_000), LOST],
      [],
    );
    expect(times).to.deep.equal([4_000, 5_000, 5_000, 6_000, 7_000]);
    expect(requests.map(({ tail, since, seen }) => [tail, since, seen])).to.deep.equal([
      [2, 0, {}],
      [-1, 5, { a: 5_000 }],
      [-1, 5, { a: 6_000, b: 7_000 }],
    ]);
  });

  it("has the same limits as before if nothing was received, or if it does not follow", async () => {
    expect((await read(following, [LOST], [])).requests[1]).to.include({ tail: 2, since: 0 });
    const past = await read({ ...following, follow: false, since: 3 }, [linesOf("a", 4_000), LOST], []);
    expect(past.requests[1]).to.include({ tail: 2, since: 3 });
  });

  it("is complete if its source was removed meanwhile, and fails if it never had one", async () => {
    const gone = new TswarmError("not_found", "there is no service web");
    expect((await read(following, [linesOf("a", 1), LOST], [gone])).times).to.deep.equal([1]);
    expect(await read(following, [gone]).catch((error) => error)).to.equal(gone);
  });
});

describe("events across changes of the leader", () => {
  it("continue after the last version, also if a manager ends the stream", async () => {
    const requests: EventsRequest[] = [];
    const events = scripted(requests, [{ version: 3 }, LOST], [LOST], [{ version: 4 }], [{ version: 9 }]);
    const versions: number[] = [];
    for await (const { version } of readEvents(fakeConnection({ events }), EventsRequest.fromPartial({ follow: true })))
      if (versions.push(version) === 3) break;
    expect(versions).to.deep.equal([3, 4, 9]);
    expect(requests.map(({ after }) => after)).to.deep.equal([undefined, 3, 3, 4]);
  });
});
