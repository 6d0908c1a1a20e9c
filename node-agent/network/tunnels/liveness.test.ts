import { expect } from "chai";
import { Liveness } from "./liveness.ts";

describe("the liveness of tunnels", () => {
  it("calls a peer silent after three missed pings, but waits longer for its first answer", () => {
    const liveness = new Liveness();
    liveness.watch(new Set(["old", "new"]));
    liveness.round(["old"], "");
    const silent = Array.from(
      { length: 15 },
      () => liveness.round([], "").filter((id) => liveness.isSilent(id)).length,
    );
    expect([silent.indexOf(1), silent.indexOf(2)]).to.eql([2, 14]);
    liveness.round(["new"], "");
    expect([liveness.answers("new"), liveness.answers("old")]).to.eql([true, false]);
  });

  it("lets many peers take turns, except the relay", () => {
    const liveness = new Liveness();
    liveness.watch(new Set(Array.from({ length: 250 }, (_, i) => `${i}`)));
    const rounds = [1, 2, 3].map(() => liveness.round([], "249"));
    expect(new Set(rounds.flat()).size).to.equal(250);
    for (const round of rounds) expect(round).to.include("249").and.to.have.length.below(102);
  });
});
