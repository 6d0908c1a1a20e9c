import { expect } from "chai";
import { readLogs } from "#dashboard/server/logs.ts";
import type { Cluster } from "#diagnosis/sources/sources.ts";

describe("logs of the dashboard", () => {
  it("have no escape sequences, also if a long line comes in pieces", async () => {
    const pieces = ["\x1b[3", "1mred\x1b[0m <b>"].map((text, i) => ({
      ...{ taskId: "web.1", stderr: false, atUs: 1_000, partial: i === 0 },
      data: Buffer.from(text),
    }));
    const control = async () => ({
      async *logs() {
        yield { lines: pieces };
      },
    });
    const cluster = { control } as unknown as Cluster;
    const lines = await readLogs(cluster, "web", 1, new AbortController().signal);
    expect(lines).to.deep.equal([{ task: "web.1", at: 1, text: "red <b>" }]);
  });
});
