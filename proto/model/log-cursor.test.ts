import { expect } from "chai";
import { createLogCursor } from "./log-cursor.ts";

describe("log cursor", () => {
  const line = (atUs: number, taskId = "a", stderr = false) => ({ taskId, stderr, atUs });

  it("passes on each line once, wherever reading is interrupted, also if lines have the same time", () => {
    const log = [1, 2, 2, 2, 3, 3, 5].flatMap((atUs, i) => [
      line(atUs, "a", i % 3 === 0),
      ...(i % 2 === 0 ? [line(atUs, "b")] : []),
    ]);
    for (let first = 0; first <= log.length; first++)
      for (let second = first; second <= log.length; second++) {
        const cursor = createLogCursor();
        const passed: object[] = [];
        for (const end of [first, second, log.length]) {
          const from = cursor.positions();
          cursor.restart();
          for (const entry of log.slice(0, end))
            if (entry.atUs >= (from[entry.taskId] ?? 0) && cursor.isNew(entry)) passed.push(entry);
        }
        expect(passed, `${first}, ${second}`).to.have.members(log).and.have.length(log.length);
      }
  });

  it("passes on all lines after the clock was set back", () => {
    const cursor = createLogCursor();
    expect([5, 3, 3, 4].map((atUs) => cursor.isNew(line(atUs)))).to.deep.equal([true, true, true, true]);
  });

  it("remembers a bounded number of tasks", () => {
    const cursor = createLogCursor();
    for (let i = 0; i < 10_005; i++) cursor.isNew(line(i, `t${i}`));
    expect(Object.keys(cursor.positions())).to.have.length(10_000).and.not.include("t4");
  });
});
