import { setImmediate as turn } from "node:timers/promises";
import { expect } from "chai";
import { createOutputHolds } from "#engine-api/output-holds.ts";

describe("the end of a restarted container", () => {
  const stateOf = (end) => Promise.race([end.then(() => "sent"), turn("held")]);

  it("waits for a client that asks after it, if one has read the last run", async () => {
    const outputs = createOutputHolds();
    outputs.hold("a")();
    outputs.restarted("a");
    const end = outputs.untilSent("a");
    expect(await stateOf(end)).to.equal("held");
    const release = outputs.hold("a");
    expect(await stateOf(end)).to.equal("held");
    release();
    expect(await stateOf(end)).to.equal("sent");
  });

  it("waits no longer for a client when the container is removed", async () => {
    const outputs = createOutputHolds();
    outputs.hold("a")();
    outputs.restarted("a");
    const end = outputs.untilSent("a");
    outputs.removed("a");
    expect(await stateOf(end)).to.equal("sent");
  });

  it("does not wait if nobody has read the last run", async () => {
    const outputs = createOutputHolds();
    outputs.restarted("a");
    expect(await stateOf(outputs.untilSent("a"))).to.equal("sent");
  });
});
