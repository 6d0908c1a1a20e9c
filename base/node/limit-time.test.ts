import { expect } from "chai";
import { limitTime } from "./limit-time.ts";

const tooSlow = (): Error => new Error("the input is too hard");

/** Gets no CPU time until it is interrupted, like a thread on an overloaded machine. */
const stall = (): void => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);

/** A virtual machine may count the time for which its host has paused it as CPU time. */
const spin = (): void => {
  for (;;);
};

describe("limitTime", () => {
  for (const [what, delays] of [
    ["got no CPU time twice", [stall, stall]],
    ["was slow only at first", [spin]],
  ] as const)
    it(`returns the result of work that ${what}`, () => {
      let attempt = 0;
      const work = (): string => {
        delays[attempt++]?.();
        return "done";
      };
      expect(limitTime(work, 200, tooSlow)).to.equal("done");
    });

  it("blames the machine if the work never gets CPU time", () => {
    expect(() => limitTime(stall, 200, tooSlow))
      .to.throw("the node is overloaded")
      .with.property("code", "unavailable");
  });

  it("blames the input of work that keeps computing", () => {
    expect(() => limitTime(spin, 200, tooSlow)).to.throw("the input is too hard");
  });
});
