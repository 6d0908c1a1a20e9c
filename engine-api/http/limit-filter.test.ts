import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { limitFilter } from "#engine-api/http/limit-filter.ts";

describe("limit of filters", () => {
  it("interrupts patterns that take too long", () => {
    // This one takes 2^34 steps.
    const filter = () => ["worker-containers-production-12345"].filter((name) => /^(\/?[\w-]*)*!$/.test(name));
    expect(() => limitFilter(filter, 200)).to.throw(TswarmError, "a pattern takes too long");
  });

  it("passes results and errors", () => {
    expect(limitFilter(() => ["web"].filter((name) => /^w/.test(name)))).to.deep.equal(["web"]);
    const fail = (): never => {
      throw new TswarmError("invalid", "unknown state");
    };
    expect(() => limitFilter(fail)).to.throw(TswarmError, "unknown state");
  });
});
