import { expect } from "chai";
import { errorOf, stackOf, twoStacks, webOf } from "./testing/two-stacks.ts";

describe("the releases of a deployer", () => {
  it("come back only with settings that it may use", async () => {
    const { call, deploy, state } = await twoStacks();
    await deploy(stackOf("shop", [webOf("shop", { privileged: true })]));
    await call("ci", "deployStack", stackOf("shop", [webOf("shop", { env: { A: "b" } })]));
    expect(await errorOf(call("ci", "restoreRelease", { name: "shop", number: 2 }))).to.include({ code: "forbidden" });
    await call("ci", "restoreRelease", { name: "shop", number: 1 });
    expect(state.serviceByName("shop_web").spec.task.container.env).to.eql({ PASSWORD: "hunter2" });
    const { releases } = await call("reader", "listReleases", { name: "shop" });
    expect(releases.map(({ user }) => user)).to.eql(["ci", "ci", "root", "root"]);
  });

  it("are the only ones that it can mark as rolled back", async () => {
    const { call, state } = await twoStacks();
    const releaseId = state.releasesOf("billing")[0].id;
    expect(await errorOf(call("ci", "rollBackStack", { releaseId }))).to.include({ code: "forbidden" });
  });
});
