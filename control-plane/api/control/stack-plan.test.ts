import { expect } from "chai";
import { DeployStackRequest, StackAction } from "#proto/gen/control.ts";
import { checkPlan, planOf } from "./stack-plan.ts";

describe("plan of a stack", () => {
  const request = DeployStackRequest.fromPartial({ name: "s", services: [{ annotations: { name: "s_web" } }] });
  const action = (more: Partial<StackAction>) =>
    StackAction.fromPartial({ kind: "service", action: "create", ...more });
  const { planId } = planOf(request, [action({ id: "random" })]);

  it("has an id that depends on the files and the changes, but not on the ids of new objects", () => {
    expect(planOf({ ...request, planId }, [action({ id: "other" })]).planId).to.equal(planId);
    expect(planOf(request, [action({ action: "update" })]).planId).not.to.equal(planId);
    expect(planOf({ ...request, prune: true }, [action({})]).planId).not.to.equal(planId);
  });

  it("is refused if something has changed", () => {
    const deploy = (id: string, changed: StackAction) => () =>
      checkPlan({ ...request, planId: id }, planOf(request, [changed]));
    deploy("", action({ action: "update" }))();
    deploy(planId, action({}))();
    expect(deploy(planId, action({ action: "update" }))).to.throw(`have changed since plan ${planId} was made`);
  });
});
