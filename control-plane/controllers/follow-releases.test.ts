import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { stackOf, twoStacks, webOf } from "#control-plane/api/access/testing/two-stacks.ts";
import { followReleases } from "./follow-releases.ts";

describe("the leader's care for releases", () => {
  it("stores results, follows the limit, and forgets a stack that was removed piece by piece", async () => {
    const { replicated, state, clock, call, write } = await twoStacks();
    const stored = async () => {
      // Timers that are due run in the order in which they were set.
      const passed = new Promise((resolve) => clock.after(10_000, resolve));
      clock.skip(10_000);
      await passed;
      await replicated.write(() => {}, { alone: true });
      return state.releasesOf("shop").map(({ number, status }) => `${number} ${status}`);
    };
    const follower = followReleases({ replicated, clock, logger: silentLogger });
    follower.start();
    expect(await stored()).to.eql(["1 deploying"]);
    const [task] = state.tasksOfService(state.serviceByName("shop_web").id);
    await write((tx) => tx.put("task", { ...task, status: { ...task.status, pid: 1 }, runningSince: clock.now() }));
    expect(await stored()).to.eql(["1 succeeded"]);
    await call("root", "deployStack", stackOf("shop", [webOf("shop", {}, { update: { parallelism: 2 } })]));
    expect(await stored()).to.eql(["2 succeeded", "1 succeeded"]);

    const { meta, spec } = state.cluster();
    await call("root", "updateCluster", { version: meta.version, spec: { ...spec, releaseHistory: 1 } });
    expect(await stored()).to.eql(["2 succeeded"]);

    await call("root", "removeService", { ref: "shop_web" });
    expect(await stored()).to.eql(["2 succeeded"]);
    await call("root", "removeNetwork", { ref: "shop_default", whenLeft: true });
    expect([await stored(), state.count("revision")]).to.eql([[], 1]);
    follower.stop();
  });
});
