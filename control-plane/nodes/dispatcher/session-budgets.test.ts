import { expect } from "chai";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { createSessionBudgets } from "#control-plane/nodes/dispatcher/session-budgets.ts";
import { NodeDescription } from "#proto/gen/types.ts";

describe("budgets of sessions", () => {
  it("suffice for a node that starts 1,000 containers at once, and then creates ten volumes per second", async () => {
    const clock = createManualClock();
    const budgets = createSessionBudgets(clock);
    let read = 0;
    const receive = async (): Promise<void> => {
      await budgets.next("node");
      read++;
    };
    /** A status of a container without a health check has some 300 bytes. */
    for (let i = 0; i < 5 * 1_000; i++) {
      budgets.reported("node", 1, 300);
      void receive();
    }
    await clock.pass(0);
    expect(read).to.equal(5_000);
    const images = Array.from({ length: 400 }, (_, i) => ({
      digest: `sha256:${i}`.padEnd(71, "0"),
      names: ["image:1"],
    }));
    const description = NodeDescription.fromPartial({ images });
    for (let i = 1; i <= 200; i++) {
      budgets.described("node", description);
      void receive();
      await clock.pass(0);
      expect(read).to.equal(5_000 + i);
      await clock.pass(100);
    }
  });
});
