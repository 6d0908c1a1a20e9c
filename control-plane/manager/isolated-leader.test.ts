import { expect } from "chai";
import { silentLogger as logger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { member } from "#control-plane/store/log/testing/memory-log.ts";
import { yieldWhenIsolated } from "./isolated-leader.ts";

describe("a leader with a datastore", () => {
  for (const [what, silent, isOtherAlive, expected] of [
    ["hands over once if most nodes and the other manager are silent", "bcd", true, [2]],
    ["stays if only half of the nodes are silent", "bc", true, []],
    ["stays if the other manager has no lease", "bcd", false, []],
    ["stays if it hears the other manager's node", "acd", true, []],
  ] as const)
    it(what, async () => {
      const clock = createManualClock();
      const began = clock.monotonic();
      const transfers = [];
      const members = [member(1, "a"), member(2, "b", { reachable: isOtherAlive })];
      const log = { status: () => ({ raftId: 1, members }), transferLeadership: async (to) => transfers.push(to) };
      const state = { all: () => [..."abcd"].map((id) => ({ id })), cluster() {}, count: () => 4 };
      const dispatcher = { silenceOf: (id) => (silent.includes(id) ? clock.monotonic() - began : 0) };
      yieldWhenIsolated({ log, state, dispatcher, clock, logger }).start("");
      for (const ms of [9_000, 30_000]) {
        await clock.pass(ms);
        expect(transfers).to.deep.equal(expected);
      }
    });
});
