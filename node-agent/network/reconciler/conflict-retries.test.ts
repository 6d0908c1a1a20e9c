import { expect } from "chai";
import { createManualClock } from "#base/testing/manual-clock.ts";
import type { ApplyReport } from "#net/exec/host-networking.ts";
import { CONFLICT_LIMIT_MS, createConflictRetries } from "#node-agent/network/reconciler/conflict-retries.ts";

const setup = () => {
  const clock = createManualClock(0);
  /** The code with which each operation fails. */
  const failing = new Map<string, string>();
  const times: number[] = [];
  const apply = async (): Promise<ApplyReport> => {
    times.push(clock.monotonic());
    const errors = [...failing].map(([object, code]) => ({ namespace: "", link: "", object, code, reason: "" }));
    retries.record(errors);
    return { ops: 0, durationUs: 0, errors, drift: [], flowErrors: [] };
  };
  const retries = createConflictRetries({ clock, apply });
  return { clock, failing, times, apply, retries };
};

describe("retries after conflicts", () => {
  it("have increasing delays, and end with the error if the conflict lasts", async () => {
    const { clock, failing, times, apply, retries } = setup();
    failing.set("a", "conflict");
    const settled = retries.settle(await apply());
    await clock.pass(60_000);
    expect(times).to.deep.equal([0, 100, 200, 400, 800, 1_600, 2_600, 3_600, 4_600, 5_600]);
    expect((await settled).errors).to.have.length(1);
  });

  it("happen without anybody waiting, also beside a conflict that is final", async () => {
    const { clock, failing, times, apply } = setup();
    failing.set("a", "conflict");
    await apply();
    await clock.pass(2 * CONFLICT_LIMIT_MS);
    times.length = 0;
    failing.set("b", "conflict");
    await apply();
    failing.delete("b");
    await clock.pass(60_000);
    expect(times).to.deep.equal([10_000, 10_100]);
  });

  it("don't happen after other errors, or when they are cancelled", async () => {
    const { clock, failing, times, apply, retries } = setup();
    failing.set("a", "invalid");
    await retries.settle(await apply());
    await clock.pass(60_000);
    failing.set("a", "conflict");
    const settled = retries.settle(await apply()).catch(({ code }) => code);
    retries.cancel();
    await clock.pass(60_000);
    expect([await settled, times.length]).to.deep.equal(["cancelled", 2]);
  });
});
