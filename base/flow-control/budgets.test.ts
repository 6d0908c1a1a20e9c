import { expect } from "chai";
import { createBudgets } from "#base/flow-control/budgets.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";

describe("budgets", () => {
  it("can be used in advance, and are paid off as time passes", async () => {
    const clock = createManualClock();
    const budgets = createBudgets(clock, 1_000);
    for (const cost of [600, 600, 299.5]) budgets.spend("a", cost);
    expect([budgets.waitMs("a"), budgets.waitMs("b")]).to.deep.equal([500, 0]);
    await clock.pass(499);
    expect(budgets.waitMs("a")).to.equal(1);
    await clock.pass(10_000);
    budgets.spend("a", 1_100);
    expect(budgets.waitMs("a")).to.equal(100);
  });
});
