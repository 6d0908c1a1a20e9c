import { expect } from "chai";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createState } from "#control-plane/state/state.ts";
import { createMemoryLog } from "#control-plane/store/log/testing/memory-log.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import { Task } from "#proto/gen/types.ts";
import { type Operation, writeAll } from "./write-all.ts";

describe("writeAll", () => {
  it("splits changes of large tasks before they are encoded, which would take long", async () => {
    const replicated = createReplicatedState(createState(), createManualClock(), seededRandom(1));
    const log = createMemoryLog(replicated.machine);
    replicated.attach(log);
    const spec = { container: { env: { TEXT: "x".repeat(400_000) } } };
    const put =
      (id: string): Operation =>
      (tx) =>
        tx.put("task", Task.fromPartial({ id, spec }));
    const failed = await writeAll(replicated.write, [..."abcdef"].map(put));
    expect([failed.size, replicated.state.count("task"), log.entries.length]).to.deep.equal([0, 6, 3]);
  });
});
