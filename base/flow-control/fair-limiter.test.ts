import { expect } from "chai";
import { createFairLimiter } from "#base/flow-control/fair-limiter.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";

it("runs groups in turn, and urgent operations before them", async () => {
  const limiter = createFairLimiter(2, createManualClock());
  const done: string[] = [];
  let active = 0;
  const work = (name: string) => async () => {
    expect(++active).to.be.at.most(2);
    await new Promise<void>((resolve) => setImmediate(resolve));
    active--;
    done.push(name);
  };
  const failing = limiter.run("big", () => Promise.reject(new Error("fails")));
  const all = [1, 2, 3, 4, 5].map((n) => limiter.run("big", work(`big${n}`)));
  all.push(limiter.run("small", work("small1")), limiter.run("small", work("small2")), limiter.run("one", work("one")));
  all.push(limiter.runFirst(work("urgent")));
  expect(await failing.catch((error) => error.message)).to.equal("fails");
  await Promise.all(all);
  expect(done).to.deep.equal(["big1", "urgent", "big2", "small1", "one", "big3", "small2", "big4", "big5"]);
});

it("does not let operations that hang keep all others from running", async () => {
  const clock = createManualClock();
  const limiter = createFairLimiter(1, clock);
  const done: string[] = [];
  const hanging = Promise.withResolvers<void>();
  const hangs = limiter.run("nfs", () => hanging.promise);
  const works = limiter.run("web", async () => void done.push("web"));
  await new Promise<void>((resolve) => setImmediate(resolve));
  expect(done).to.deep.equal([]);
  await clock.pass(10_000);
  await works;
  hanging.resolve();
  await hangs;
  // The operation that was late has not given back its place twice.
  const second = Promise.withResolvers<void>();
  const blocks = limiter.run("a", () => second.promise);
  const waits = limiter.run("b", async () => void done.push("b"));
  await new Promise<void>((resolve) => setImmediate(resolve));
  expect(done).to.deep.equal(["web"]);
  second.resolve();
  await Promise.all([blocks, waits]);
});

it("can have many waiting operations", async () => {
  const limiter = createFairLimiter(1, createManualClock());
  let done = 0;
  // With a quadratic time, this would take a minute.
  await Promise.all(Array.from({ length: 100_000 }, () => limiter.run("one", async () => void done++)));
  expect(done).to.equal(100_000);
});
