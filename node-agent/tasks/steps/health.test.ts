import { expect } from "chai";
import { HealthCheck, HealthState } from "#proto/gen/types.ts";
import { afterCheck, type Check, checkOf, delayOf, firstProgress, type Progress, unhealthyError } from "./health.ts";

const { HEALTH_HEALTHY, HEALTH_STARTING, HEALTH_UNHEALTHY } = HealthState;
const check = (own: Partial<HealthCheck>, image?: Partial<HealthCheck>) =>
  checkOf(HealthCheck.fromPartial(own), image && HealthCheck.fromPartial(image));

describe("health check of a container", () => {
  it("has Docker's defaults", () =>
    expect(check({ test: ["CMD", "a", "b"] })).to.deep.equal({
      args: ["a", "b"],
      intervalMs: 30_000,
      timeoutMs: 30_000,
      retries: 3,
      startPeriodMs: 30_000,
      startIntervalMs: 5_000,
    }));

  it("reports the image's start period with its failures", () => {
    const reported = (image) =>
      afterCheck(check({}, { test: ["CMD", "a"], ...image }), firstProgress(undefined), { exitCode: 1 }, 0).health;
    expect([reported({ startPeriodMs: 600_000 }).startPeriodMs, reported({}).startPeriodMs]).to.eql([
      600_000,
      undefined,
    ]);
  });

  it("uses the image's fields where the user has set none", () => {
    const image = { test: ["CMD-SHELL", "test -e /ok"], intervalMs: 2_000, retries: 7 };
    expect(checkOf(undefined, HealthCheck.fromPartial(image))).to.deep.include({
      args: ["/bin/sh", "-c", "test -e /ok"],
      retries: 7,
    });
    expect(check({ intervalMs: 1_000 }, image)).to.deep.include({
      args: ["/bin/sh", "-c", "test -e /ok"],
      intervalMs: 1_000,
      startIntervalMs: 1_000,
      retries: 7,
    });
  });

  it("neither runs all the time nor times out at once, whatever the image says", () => {
    const image = { test: ["CMD", "a"], intervalMs: 1, startIntervalMs: 1, timeoutMs: 2 ** 40 };
    expect(check({}, image)).to.deep.include({ intervalMs: 100, startIntervalMs: 100, timeoutMs: 86_400_000 });
  });

  it("does not exist without a test, or with NONE", () => {
    expect(checkOf(undefined, undefined)).to.equal(undefined);
    expect(check({ intervalMs: 1 })).to.equal(undefined);
    expect(check({ test: ["NONE"] }, { test: ["CMD", "a"] })).to.equal(undefined);
    expect(check({}, { test: ["NONE"] })).to.equal(undefined);
  });
});

describe("health", () => {
  const given: Check = {
    args: ["a"],
    intervalMs: 10,
    timeoutMs: 10,
    retries: 2,
    startPeriodMs: 30,
    startIntervalMs: 5,
  };
  const [ok, bad] = [0, 1];
  /** Each check with its time since the start, its exit code and the expected state. */
  const table: [string, [sinceStart: number, exitCode: number, state: HealthState][]][] = [
    ["is healthy after the first success", [[5, ok, HEALTH_HEALTHY]]],
    [
      "ignores failures in the start period",
      [
        [5, bad, HEALTH_STARTING],
        [15, bad, HEALTH_STARTING],
        [25, bad, HEALTH_STARTING],
        [30, bad, HEALTH_STARTING],
        [40, bad, HEALTH_UNHEALTHY],
      ],
    ],
    [
      "counts failures in the start period after a success",
      [
        [5, ok, HEALTH_HEALTHY],
        [10, bad, HEALTH_HEALTHY],
        [15, bad, HEALTH_UNHEALTHY],
      ],
    ],
    [
      "counts only successive failures",
      [
        [40, bad, HEALTH_STARTING],
        [50, ok, HEALTH_HEALTHY],
        [60, bad, HEALTH_HEALTHY],
        [70, ok, HEALTH_HEALTHY],
        [80, bad, HEALTH_HEALTHY],
        [90, 127, HEALTH_UNHEALTHY],
        [95, ok, HEALTH_HEALTHY],
      ],
    ],
  ];
  for (const [what, checks] of table)
    it(what, () => {
      let progress = firstProgress(undefined);
      const states = checks.map(([since, exitCode]) => {
        progress = afterCheck(given, progress, { at: since, exitCode, output: "" }, since);
        return progress.health.state;
      });
      expect(states).to.deep.equal(checks.map(([, , state]) => state));
    });

  it("is checked more often in the start period, until it is healthy", () => {
    const starting = firstProgress(undefined);
    const healthy: Progress = firstProgress({ state: HEALTH_HEALTHY, results: [] });
    expect([delayOf(given, starting, 0), delayOf(given, starting, 30), delayOf(given, healthy, 0)]).to.deep.equal([
      5, 10, 10,
    ]);
  });

  it("keeps the last results, and explains an unhealthy container with the last one", () => {
    let progress = firstProgress(undefined);
    for (let at = 1; at < 9; at++) progress = afterCheck(given, progress, { at, exitCode: 3, output: "" }, at);
    expect(progress.health.results.map(({ at }) => at)).to.deep.equal([6, 7, 8]);
    expect(unhealthyError(progress.health).text).to.contain("exit code 3");
    const result = { at: 9, exitCode: 1, output: "no\n\troute" };
    expect(unhealthyError(afterCheck(given, progress, result, 9).health).text).to.equal(
      "task: unhealthy container: no route",
    );
  });
});
