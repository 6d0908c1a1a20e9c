import { expect } from "chai";
import { type LogLine, LogsResponse } from "#proto/gen/control.ts";
import { linesOf, logMessages } from "#proto/model/log-lines.ts";

const line = (i: number, bytes = i % 7): LogLine => ({
  taskId: `task${i % 3}`,
  nodeId: `node${i % 3}`,
  atUs: 1_800_000_000_000_000 + i,
  stderr: i % 2 === 0,
  data: Buffer.alloc(bytes, i),
  partial: i % 5 === 0,
});
const sent = (message: LogsResponse) => LogsResponse.decode(LogsResponse.encode(message).finish());

describe("messages with log lines", () => {
  for (const isPacked of [true, false])
    it(`keep each line ${isPacked ? "packed" : "unpacked"}, and have a limited size`, () => {
      const lines = Array.from({ length: 5_000 }, (_, i) => line(i, i > 4_990 ? 200_000 : undefined));
      const messages = logMessages(lines, isPacked);
      expect(messages.map(sent).flatMap(linesOf)).to.deep.equal(lines);
      expect(messages.every(({ packed }) => (packed !== undefined) === isPacked)).to.equal(true);
      expect(Math.max(...messages.map((message) => LogsResponse.encode(message).finish().length))).to.be.below(600_000);
    });

  it("are refused if a node has sent a wrong index", () => {
    const packed = logMessages([line(1), line(2)], true)[0]!.packed!;
    const wrongTime = Buffer.from(packed.index);
    wrongTime.writeDoubleLE(Number.NaN);
    const damages = [
      { writers: [] },
      { data: packed.data.subarray(1) },
      { index: packed.index.subarray(1) },
      { index: wrongTime },
      { index: Buffer.alloc(1 << 20) },
    ];
    for (const damage of damages)
      expect(() => linesOf({ lines: [], warnings: [], packed: { ...packed, ...damage } })).to.throw("damaged");
  });
});
