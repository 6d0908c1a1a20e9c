import { expect } from "chai";
import type { Clock } from "#base/clock.ts";
import { silentLogger } from "#base/log.ts";
import { startRenewals, type Validity } from "#node-agent/cluster/membership/certificate-renewal.ts";

const DAY = 24 * 3_600_000;

/**
 * A manual clock that lets asynchronous work finish after each timer. Rejects timers that are too long for setTimeout.
 */
const createClock = () => {
  let now = 0;
  let timers: { at: number; callback: () => void }[] = [];
  let wrongBy = 0;
  const clock: Clock = {
    now: () => now + wrongBy,
    monotonic: () => now,
    after(ms, callback) {
      expect(ms).to.be.within(0, 2 ** 31 - 1);
      const timer = { at: now + ms, callback };
      timers.push(timer);
      return () => {
        timers = timers.filter((t) => t !== timer);
      };
    },
  };
  const until = async (at: number): Promise<void> => {
    for (;;) {
      const next = timers.filter((t) => t.at <= at).sort((a, b) => a.at - b.at)[0];
      if (!next) break;
      timers = timers.filter((t) => t !== next);
      now = Math.max(now, next.at);
      next.callback();
      await new Promise<void>((resolve) => setImmediate(resolve));
    }
    now = at;
  };
  /** Sets the wall clock wrong. Timers don't notice it. */
  const adjust = (byMs: number): void => {
    wrongBy = byMs;
  };
  return { clock, until, adjust, pending: () => timers.length };
};

describe("certificate renewal", () => {
  const run = (float: number, renew: (now: number) => Validity, wrongBy = 0) => {
    const { clock, until, adjust, pending } = createClock();
    adjust(wrongBy);
    const at: number[] = [];
    const renewals = startRenewals(
      { issuedAt: 0, notAfter: 90 * DAY },
      {
        clock,
        logger: silentLogger,
        random: { float: () => float, int: () => 0 },
        async renew() {
          at.push(clock.monotonic());
          return renew(clock.now());
        },
      },
    );
    return { at, until, adjust, pending, ...renewals };
  };
  const ninetyDays = (now: number): Validity => ({ issuedAt: now, notAfter: now + 90 * DAY });

  for (const [float, days] of [
    [0, 45],
    [0.5, 58.5],
    [0.999, 71.973],
  ] as const)
    it(`happens after ${days} of 90 days, and again after the same time`, async () => {
      const { at, until } = run(float, ninetyDays);
      await until(89 * DAY);
      expect(at[0]! / DAY).to.be.closeTo(days, 0.01);
      await until(179 * DAY);
      expect(at[1]! / DAY).to.be.closeTo(2 * days, 0.02);
    });

  it("is retried after a failure, more often as the expiry approaches", async () => {
    const { at, until } = run(0.5, (now) => {
      if (now < 89.9 * DAY) throw new Error("no manager");
      return ninetyDays(now);
    });
    await until(90 * DAY);
    const gaps = at.slice(1).map((t, i) => t - at[i]!);
    expect(Math.max(...gaps)).to.be.at.most(DAY);
    expect(gaps.at(-1)!).to.be.below(gaps[0]!);
    expect(at.at(-1)!).to.be.within(89.9 * DAY, 90 * DAY);
  });

  it("waits between attempts even if the new certificates are already due", async () => {
    const { at, until } = run(0, (now) => ({ issuedAt: now - 10 * DAY, notAfter: now + DAY }));
    await until(45 * DAY + 10_000);
    expect(at.length).to.be.within(2, 11);
  });

  for (const days of [200, -200])
    it(`happens in time if the clock was wrong by ${days} days until a minute after the start`, async () => {
      const failing = (now: number): Validity => {
        if (now > 90 * DAY) throw new Error("the manager's certificate has expired");
        return ninetyDays(now);
      };
      const { at, until, adjust } = run(0, failing, days * DAY);
      await until(60_000);
      adjust(0);
      const early = at.length;
      await until(44 * DAY);
      expect(at).to.have.length(early);
      await until(46 * DAY);
      expect(at).to.have.length(early + 1);
    });

  it("happens within the requested time if it is urgent, and is then retried every few seconds", async () => {
    const { at, until, renewWithin } = run(0.5, (now) => {
      if (now < DAY + 8_000) throw new Error("no leader at the moment");
      return ninetyDays(now);
    });
    await until(DAY);
    renewWithin(2_000);
    renewWithin(2_000);
    await until(DAY + 20_000);
    expect(at.map((t) => t - DAY)).to.deep.equal([1_000, 3_000, 5_000, 7_000, 9_000]);
    await until(80 * DAY);
    expect(at).to.have.length(6);
  });

  it("does not happen after `stop`", async () => {
    const { at, until, pending, stop } = run(0, ninetyDays);
    stop();
    expect(pending()).to.equal(0);
    await until(200 * DAY);
    expect(at).to.deep.equal([]);
  });
});
