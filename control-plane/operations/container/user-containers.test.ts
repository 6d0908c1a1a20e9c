import { expect } from "chai";
import { createUser, removeUser, tieToUser, updateUser } from "#control-plane/operations/cluster/users.ts";
import { runInService } from "#control-plane/operations/container/run-in-service.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { CreateUserRequest, RunInServiceRequest, UpdateUserRequest } from "#proto/gen/control.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";

const HOUR = 3_600_000;
const tokenOf = (digit) => ({ credential: digit.repeat(64), caDigest: "c".repeat(64) });
const grants = [{ kind: "port", value: "80" }];
const update = (change) => (tx, ctx) => updateUser(tx, ctx, UpdateUserRequest.fromPartial({ name: "ci", ...change }));

describe("a user's container of `service run`", () => {
  for (const [what, change, stays, afterMs] of [
    ["is removed", (tx) => removeUser(tx, "ci"), false],
    ["gets a new token", update({ token: tokenOf("2") }), false],
    ["loses the stack", update({ removeStacks: ["sh*"] }), false],
    ["loses a grant", update({ removeGrants: grants }), false],
    ["expires", () => {}, false, HOUR],
    ["expires earlier", update({ lifetimeMs: 30_000 }), false],
    ["no longer expires", update({ lifetimeMs: 0 }), true, HOUR],
    ["loses another stack", update({ removeStacks: ["blog"] }), true],
  ])
    it(`${stays ? "stays" : "ends"} when the user ${what}`, () => {
      const c = operatedCluster(1);
      c.create("shop_web", { annotations: { name: "shop_web", labels: { [STACK_LABEL]: "shop" } } });
      const spec = { name: "ci", role: "deployer", stacks: ["sh*", "blog"], grants };
      c.run((tx) =>
        createUser(tx, c.ctx, CreateUserRequest.fromPartial({ spec, token: tokenOf("1"), lifetimeMs: HOUR })),
      );
      const request = RunInServiceRequest.fromPartial({ service: "shop_web", args: ["sh"] });
      const tasks = ["ci", undefined].map((name) =>
        c.run((tx) => tieToUser(tx, runInService(tx, c.ctx, request), name)),
      );
      c.settle();
      c.run((tx) => change(tx, c.ctx));
      c.settle(afterMs);
      expect(tasks.map(({ id }) => c.state.get("task", id) !== undefined)).to.deep.equal([stays, true]);
    });
});
