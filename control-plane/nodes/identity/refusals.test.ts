import { expect } from "chai";
import type { Logger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { createRefusals } from "./refusals.ts";

describe("refusals", () => {
  const setUp = () => {
    const clock = createManualClock();
    const lines: unknown[] = [];
    const logger = { warn: (...line: unknown[]) => void lines.push(line) } as unknown as Logger;
    return { clock, lines, refusals: createRefusals(clock, logger) };
  };

  it("counts equal refusals, lists the newest first, and logs each kind once a minute", async () => {
    const { clock, lines, refusals } = setUp();
    for (let i = 0; i < 5; i++) refusals.note("n1", "10.0.0.1:5", "is a worker");
    refusals.note("n2", "10.0.0.2:5", "was removed");
    expect(refusals.list().map(({ sender, count }) => [sender, count])).to.deep.equal([
      ["n2", 1],
      ["n1", 5],
    ]);
    expect(lines).to.have.length(2);
    await clock.pass(60_000);
    refusals.note("n1", "10.0.0.1:6", "is a worker");
    expect(lines).to.have.length(3);
    expect(refusals.list()[0]).to.include({ sender: "n1", count: 6, address: "10.0.0.1:6" });
  });

  it("keeps the refusals of each node and limits the log, whatever other clients do", async () => {
    const { clock, lines, refusals } = setUp();
    refusals.note("n1", "10.0.0.1:5", "is a worker");
    for (let i = 0; i < 1_000; i++) {
      refusals.note(undefined, `10.${i >> 8}.${i & 255}.1:5`, "no certificate");
      refusals.note("n2", "10.0.0.2:5", `reason ${i}`);
    }
    const senders = refusals.list().map(({ sender }) => sender);
    expect(senders).to.have.length(111);
    expect(senders).to.include("n1");
    expect(lines).to.have.length(40);
    await clock.pass(60_000);
    refusals.note(undefined, "10.0.0.1:6", "no certificate");
    expect(lines).to.have.length(41);
  });

  it("counts clients without a certificate by network", () => {
    const { lines, refusals } = setUp();
    for (let i = 1; i <= 200; i++) {
      refusals.note(undefined, `2001:db8::${i.toString(16)}:5000`, "no certificate");
      refusals.note(undefined, `::ffff:192.0.2.${i}:5000`, "no certificate");
    }
    expect(refusals.list().map(({ sender, count }) => [sender, count])).to.deep.equal([
      ["192.0.2.0/24", 200],
      ["2001:db8::/64", 200],
    ]);
    expect(lines).to.have.length(2);
  });
});
