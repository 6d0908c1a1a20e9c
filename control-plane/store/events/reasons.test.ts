import { expect } from "chai";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { stopForVolume } from "#control-plane/orchestrator/reasons/volume.ts";
import { stopReason } from "./reasons.ts";

describe("the reason of a stop event", () => {
  it("blames no update if a backup stops a task that a rollback has kept", () => {
    const { state, ctx, run, create, update, rollBack, settle, running } = operatedCluster(1);
    create("db");
    settle();
    update("db", { task: { forceUpdate: 1 } });
    rollBack("db");
    settle();
    const [task] = running("db");
    run((tx) => stopForVolume(tx, ctx, [task], { code: "backup", volume: "data" }));
    expect([task.specVersion, stopReason(state, state.get("task", task.id))]).to.deep.equal([1, ""]);
  });
});
