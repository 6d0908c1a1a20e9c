import { expect } from "chai";
import { collectStartGarbage } from "#base/node/start-garbage.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";

/** The seconds after the start in which a process collects, if it is busy for the first `busySeconds`. */
const collections = async (busySeconds: number) => {
  const clock = createManualClock();
  const start = clock.monotonic();
  const elapsed = () => clock.monotonic() - start;
  const seconds: number[] = [];
  collectStartGarbage(
    clock,
    () => Math.min(elapsed(), busySeconds * 1_000),
    () => void seconds.push(elapsed() / 1_000),
  );
  await clock.pass(200_000);
  return seconds;
};

it("collects once, after the first quiet second", async () => {
  expect(await collections(1)).to.deep.equal([4]);
  expect(await collections(10)).to.deep.equal([11]);
});

it("stops waiting for a quiet second after a minute", async () => {
  expect(await collections(1_000)).to.deep.equal([63]);
});
