import { expect } from "chai";
import { createManualClock } from "#base/testing/manual-clock.ts";
import {
  createHandshakeQueue,
  MOST_FOR_FURTHER,
  MOST_HANDSHAKES,
  SLOW_HANDSHAKE_MS,
} from "#proto/rpc/handshake-queue.ts";

describe("the queue of TLS handshakes", () => {
  const setup = (count: number, nextTurn?: () => Promise<void>) => {
    const clock = createManualClock();
    const queue = createHandshakeQueue(clock, nextTurn);
    const begun: number[] = [];
    const ends = Array.from({ length: count }, (_, i) => queue.add(`host${i}`, () => void begun.push(i)));
    return { clock, queue, begun, ends };
  };

  it("begins a limited number, the newest first, and another one when one has ended", async () => {
    const { clock, begun, ends } = setup(100);
    await clock.pass(0);
    expect(begun).to.deep.equal(Array.from({ length: MOST_HANDSHAKES }, (_, i) => 99 - i));
    ends[99]!();
    ends[99]!();
    await clock.pass(0);
    expect(begun).to.have.length(MOST_HANDSHAKES + 1);
  });

  it("is not blocked by clients that never finish, and skips those that have left", async () => {
    const { clock, queue, begun, ends } = setup(2 * MOST_HANDSHAKES);
    ends[0]!();
    await clock.pass(SLOW_HANDSHAKE_MS - 1);
    expect(queue.waitingSince()).to.equal(clock.monotonic() - SLOW_HANDSHAKE_MS + 1);
    await clock.pass(1);
    expect(begun).to.have.length(2 * MOST_HANDSHAKES - 1);
    expect(begun).not.to.include(0);
    expect(queue.waitingSince()).to.equal(undefined);
  });

  it("keeps room for other hosts if one opens many connections", async () => {
    const { clock, queue } = setup(0);
    const begun: string[] = [];
    const add = (host: string) => queue.add(host, () => void begun.push(host));
    for (let i = 0; i < 100; i++) add("greedy");
    await clock.pass(0);
    add("other");
    add("greedy");
    await clock.pass(0);
    expect(begun.slice(MOST_FOR_FURTHER)).to.deep.equal(["other"]);
    expect(queue.waitingSince()).to.equal(clock.monotonic());
    expect(queue.hostWaitingSince()).to.equal(undefined);
  });

  it("begins none before the work of earlier connections is done", async () => {
    const work = Promise.withResolvers<void>();
    const { clock, begun } = setup(1, () => work.promise);
    await clock.pass(60_000);
    expect(begun).to.deep.equal([]);
    work.resolve();
    await clock.pass(0);
    expect(begun).to.deep.equal([0]);
  });
});
