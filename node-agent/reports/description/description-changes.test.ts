import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { NodeDescription } from "#proto/gen/types.ts";
import { watchDescription } from "./description-changes.ts";

describe("changes of the node's description", () => {
  it("are reported within a minute", () => {
    const timers: { at: number; run: () => void }[] = [];
    let now = 0;
    const clock = {
      now: () => now,
      monotonic: () => now,
      after: (ms: number, run: () => void) => {
        const timer = { at: now + ms, run };
        timers.push(timer);
        return () => void timers.splice(timers.indexOf(timer), 1);
      },
    };
    const pass = (ms: number): void => {
      now += ms;
      for (const timer of timers.filter((t) => t.at <= now)) {
        timers.splice(timers.indexOf(timer), 1);
        timer.run();
      }
    };
    let port = 80;
    let reports = 0;
    const watched = watchDescription({
      clock,
      logger: silentLogger,
      supervisor: { errors: () => [] },
      describe: () => NodeDescription.fromPartial({ hostPorts: [{ port }] }),
      onChange: async () => {
        reports++;
        watched.description();
      },
    });
    watched.description();
    pass(60_000);
    expect(reports).to.equal(0);
    port = 81;
    pass(60_000);
    expect(reports).to.equal(1);
    pass(60_000);
    expect(reports).to.equal(1);
    watched.stop();
    expect(timers).to.deep.equal([]);
  });

  it("count as reported when the managers have confirmed them, or after 10 s", async () => {
    const clock = createManualClock();
    let confirmation = Promise.withResolvers<void>();
    const { changed } = watchDescription({
      clock,
      logger: silentLogger,
      supervisor: { errors: () => [] },
      describe: () => NodeDescription.fromPartial({}),
      onChange: () => confirmation.promise,
    });
    let reported = 0;
    const reportedAfter = async (ms: number) => clock.pass(ms).then(() => reported);
    void changed().then(() => reported++);
    expect(await reportedAfter(1_000)).to.equal(0);
    confirmation.resolve();
    expect(await reportedAfter(0)).to.equal(1);
    confirmation = Promise.withResolvers();
    void changed().then(() => reported++);
    expect([await reportedAfter(9_000), await reportedAfter(2_000)]).to.deep.equal([1, 2]);
  });

  it("are reported together if it takes long to describe the node", async () => {
    const manual = createManualClock();
    let describing = 0;
    let reports = 0;
    const watched = watchDescription({
      clock: { ...manual, monotonic: () => manual.monotonic() + describing },
      logger: silentLogger,
      supervisor: { errors: () => [] },
      describe() {
        describing += 500;
        return NodeDescription.fromPartial({});
      },
      onChange: async () => {
        reports++;
        watched.description();
      },
    });
    for (let i = 0; i < 100; i++) {
      watched.changed();
      await manual.pass(10);
    }
    expect(reports).to.equal(1);
    await manual.pass(10_000);
    expect(reports).to.equal(2);
  });

  it("include the errors of components even if the system can't be described", () => {
    let errors = ["networking: EMFILE"];
    const watched = watchDescription({
      clock: { now: () => 0, monotonic: () => 0, after: () => () => {} },
      logger: silentLogger,
      supervisor: { errors: () => errors },
      describe() {
        if (errors.length > 0) throw new Error("EMFILE");
        return NodeDescription.fromPartial({ hostname: "node-1" });
      },
      onChange: () => {},
    });
    expect(() => watched.description()).to.throw("failed to describe the node: EMFILE");
    errors = [];
    watched.description();
    errors = ["networking: EMFILE"];
    expect(watched.description()).to.include({ hostname: "node-1" }).and.to.deep.include({ componentErrors: errors });
  });
});
