import { expect } from "chai";
import { ServiceRollout } from "#proto/gen/control.ts";
import { createCrashLoops } from "#tsctl/service/crash-loops.ts";

type Service = { rollout?: ServiceRollout };

/** When the wait ends, in seconds, for a service that fails regularly. Undefined if not within an hour. */
const endOfWait = (
  everySeconds: number,
  restartsAt: (failure: number) => number,
  othersAt: (seconds: number) => Service[] = () => [],
): number | undefined => {
  const crashLoops = createCrashLoops<Service>();
  const web: Service = {};
  for (let failure = 1, seconds = 0; seconds < 3_600; failure++, seconds += everySeconds)
    // Its task runs for a moment after each restart.
    for (const restarts of [restartsAt(failure), 0]) {
      web.rollout = ServiceRollout.fromPartial({ restarts });
      if (crashLoops([web, ...othersAt(seconds)], seconds * 1_000).includes(web)) return seconds;
    }
  return undefined;
};

describe("services that keep failing", () => {
  it("are given up after a minute and three failures", () => {
    expect(endOfWait(5, (failure) => failure)).to.equal(60);
    expect(endOfWait(100, (failure) => failure)).to.equal(200);
  });

  it("are judged only by the failures during the wait", () => {
    expect(endOfWait(5, () => 40)).to.equal(undefined);
    expect(endOfWait(5, (failure) => ((failure + 20) % 24) + 1)).to.equal(60);
  });

  it("get a minute after other services have started, but don't wait for those that are stuck", () => {
    const pulling = { rollout: ServiceRollout.fromPartial({}) };
    const untilStarted = (seconds: number): Service[] => (seconds <= 300 ? [pulling] : []);
    expect(endOfWait(5, (failure) => failure, untilStarted)).to.equal(360);
    const dependent = { rollout: ServiceRollout.fromPartial({ reasons: [{ error: "waits for web" }] }) };
    const always = (): Service[] => [dependent];
    expect(endOfWait(5, (failure) => failure, always)).to.equal(60);
  });
});
