import { expect } from "chai";
import { largest, usedBetween } from "./consumers.ts";

describe("the largest consumer", () => {
  const counters = (...rows) =>
    new Map(rows.map(([source, consumer, count, heir]) => [source, { consumer, count, heir }]));

  it("adds up the processes of a program", () => {
    const now = counters(["1", "program:sh", 4], ["2", "program:sh", 4], ["3", "program:java", 6]);
    expect(largest(usedBetween(new Map(), now))).to.equal("program:sh");
  });

  it("is not an old program that has lost a process", () => {
    const before = counters(["1", "program:postgres", 9_000], ["2", "program:postgres", 50], ["3", "program:sh", 0]);
    const now = counters(["1", "program:postgres", 9_001], ["3", "program:sh", 100]);
    expect(largest(usedBetween(before, now))).to.equal("program:sh");
  });

  it("is not a parent that has inherited the counter of its child", () => {
    const before = counters(["1", "program:postgres", 10], ["2", "program:postgres", 9_000, "1"]);
    const now = counters(["1", "program:postgres", 9_011], ["3", "program:dd", 100]);
    expect(largest(usedBetween(before, now))).to.equal("program:dd");
  });

  it("is not an old process that has changed its name", () => {
    const before = counters(["1", "program:kworker/0-events", 9_000], ["3", "program:sh", 0]);
    const now = counters(["1", "program:kworker/0-writeback", 9_001], ["3", "program:sh", 100]);
    expect(largest(usedBetween(before, now))).to.equal("program:sh");
  });
});
