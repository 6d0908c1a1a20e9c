import { expect } from "chai";
import { twoStacks } from "./testing/two-stacks.ts";

describe("work on volumes that waits for a replica", () => {
  it("is shown to a deployer without the volumes and replicas of other stacks", async () => {
    const { call, write } = await twoStacks();
    const waitFor = (service: string) => ({
      change: "backup",
      service,
      replicas: [`${service}.1`],
      since: 1,
      until: 0,
    });
    await write((tx) => {
      tx.put("move", { ...tx.get("move", "shop_data"), volumes: ["shop_data"], budgetWait: waitFor("shop_web") });
      for (const id of ["shop_data", "billing_data"])
        tx.put("backup", { ...tx.get("backup", id), budgetWait: waitFor("billing_web") });
    });
    const seenBy = async (user: string) =>
      (await call(user, "quorum.status")).volumeWaits.map(
        ({ volumes, budgetWait }) => `${volumes}:${budgetWait.replicas}`,
      );
    expect(await seenBy("viewer")).to.have.members([
      "shop_data:shop_web.1",
      "shop_data:billing_web.1",
      "billing_data:billing_web.1",
    ]);
    expect(await seenBy("ci")).to.have.members(["shop_data:shop_web.1", "shop_data:"]);
    expect(JSON.stringify(await call("ci", "listBackups")))
      .to.include("shop_data")
      .and.not.include("billing");
  });
});
