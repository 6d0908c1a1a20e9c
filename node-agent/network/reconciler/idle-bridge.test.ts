import { expect } from "chai";
import { createManualClock } from "#base/testing/manual-clock.ts";
import type { HostNetwork } from "#net/model/host-networks.ts";
import { Network } from "#proto/gen/types.ts";
import { createIdleBridge, KEEP_MS } from "./idle-bridge.ts";

const setup = () => {
  const clock = createManualClock();
  let applies = 0;
  const idle = createIdleBridge(clock, () => applies++);
  const use = (...ids: string[]): string[] => {
    const known = new Map(ids.map((id) => [id, Network.fromPartial({ id, predefined: id === "default" })]));
    const used = ids.map((id) => ({ id, driver: "bridge" }) as HostNetwork);
    return idle.addTo(used, known).map(({ id }) => id);
  };
  return { pass: clock.pass, idle, use, applies: () => applies };
};

describe("an idle bridge", () => {
  it("stays for a moment after its last use if it is the default one", async () => {
    const { pass, use, applies } = setup();
    for (let round = 0; round < 2; round++) {
      use("default", "own");
      expect(use()).to.deep.equal(["default"]);
      await pass(KEEP_MS - 1);
      expect([use(), applies()]).to.deep.equal([["default"], 0]);
    }
    await pass(1);
    expect([use(), applies()]).to.deep.equal([[], 1]);
  });

  it("makes way for a new network", () => {
    const { use } = setup();
    use("default", "old");
    expect(use("old")).to.deep.equal(["old", "default"]);
    expect(use("old", "new")).to.deep.equal(["old", "new"]);
  });

  it("causes no apply after it was forgotten", async () => {
    const { pass, idle, use, applies } = setup();
    use("default");
    use();
    idle.forget();
    await pass(KEEP_MS);
    expect([use(), applies()]).to.deep.equal([[], 0]);
  });
});
