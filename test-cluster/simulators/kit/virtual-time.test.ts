import { expect } from "chai";
import { STEP_LIMIT, VirtualTime } from "./virtual-time.ts";

describe("virtual time", () => {
  const repeatEvery = async (ms, end) => {
    const violated = [];
    const time = new VirtualTime((property) => violated.push(property));
    const again = () => time.after(ms, time.world, again);
    again();
    await time.run(end, () => false);
    return violated;
  };

  it("stops a loop in which no time passes", async () => {
    expect(await repeatEvery(0, 1000)).deep.equal([STEP_LIMIT]);
  });

  it("does not limit the length of a run", async () => {
    expect(await repeatEvery(0.1, 60_000)).deep.equal([]);
  });
});
