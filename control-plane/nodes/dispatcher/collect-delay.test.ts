import { expect } from "chai";
import { COLLECT_MS, createCollectDelay } from "./collect-delay.ts";

describe("the delay for collecting changes", () => {
  it("applies only after a burst, until the leader was quiet again", () => {
    let now = 0;
    const delayMs = createCollectDelay({ monotonic: () => now });
    for (; now <= 100; now += 100)
      expect(Array.from({ length: 6 }, delayMs)).to.deep.equal([0, 0, 0, 0, COLLECT_MS, COLLECT_MS]);
  });
});
