import { setImmediate } from "node:timers/promises";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { acrossLeaders } from "#client/retry.ts";
import { fakeConnection, LOST, scripted } from "#client/testing/changing-leaders.ts";

describe("a stream across leaders", () => {
  const read = (retryMs: number, ...scripts: unknown[][]) =>
    Array.fromAsync(acrossLeaders({ ...fakeConnection({}), retryMs }, undefined, scripted([], ...scripts))).catch(
      (error) => error,
    );

  it("gives up after the chosen time, which each message begins again", async () => {
    expect(await read(0, [LOST], [1])).to.equal(LOST);
    expect(await read(1, [LOST], [LOST], [1])).to.equal(LOST);
    expect(await read(1, [LOST], [1, LOST], [2, LOST], [3])).to.deep.equal([1, 2, 3]);
    expect(await read(Number.POSITIVE_INFINITY, ...Array(1_000).fill([LOST]), [1])).to.deep.equal([1]);
  });

  it("is not opened again after a permanent error", async () => {
    const refused = new TswarmError("forbidden", "not on a worker");
    expect(await read(1_000, [refused], [1])).to.equal(refused);
  });

  it("reads nothing ahead, and is closed when its reader leaves", async () => {
    const steps: string[] = [];
    const open = async function* () {
      try {
        while (steps.length < 100) yield steps.push("read");
      } finally {
        steps.push("closed");
      }
    };
    for await (const _ of acrossLeaders(fakeConnection({}), undefined, open)) {
      await setImmediate();
      break;
    }
    expect(steps).to.deep.equal(["read", "closed"]);
  });
});
