import { expect } from "chai";
import { isInsistent } from "#node-agent/network/flows/recent-failures.ts";

describe("an insistent client", () => {
  it("is recognised with more attempts than a call can have arguments", () => {
    const attempts = Array.from({ length: 200_000 }, (_, i) => ({ sourcePort: i % 60_000, ageMs: i / 10 }));
    expect(isInsistent(attempts)).to.equal(true);
    expect(isInsistent(attempts.filter(({ ageMs }) => ageMs > 6_000))).to.equal(false);
    expect(isInsistent(attempts.filter(({ ageMs }) => ageMs < 6_000))).to.equal(false);
  });
});
