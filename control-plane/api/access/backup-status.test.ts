import { expect } from "chai";
import { STACKS, stackOf, twoStacks, webOf } from "./testing/two-stacks.ts";

describe("the status of backups", () => {
  it("shows a deployer only its own stacks", async () => {
    const { call, deploy } = await twoStacks();
    for (const stack of STACKS) {
      const mounts = [{ type: "volume", source: `${stack}_data`, target: "/data" }];
      await deploy(stackOf(stack, [webOf(stack, { mounts })]));
    }
    const seenBy = async (user) => JSON.stringify(await call(user, "getBackupStatus"));
    expect(await seenBy("admin")).to.include("billing_data");
    expect(await seenBy("ci"))
      .to.include("shop_data")
      .and.not.include("billing");
  });
});
