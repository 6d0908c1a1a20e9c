// Identifies what the deployment of a stack does, so that a user can deploy exactly what a plan has shown.
import { createHash } from "node:crypto";
import { fieldError } from "#base/errors.ts";
import { DeployStackRequest, DeployStackResponse, type StackAction } from "#proto/gen/control.ts";

/** Enough hexadecimal digits that no two plans of a stack have the same id by accident. */
const ID_LENGTH = 16;

/**
 * The result of a deployment. Its id is a digest of the request and of the changes, without the random ids of new
 * objects. So nothing has to be stored for a plan.
 */
export const planOf = (request: DeployStackRequest, actions: readonly StackAction[]): DeployStackResponse => {
  // Tasks may be restarted on other nodes between the plan and the deployment.
  const changes = actions.map((action) => ({
    ...action,
    id: "",
    replacesTasks: false,
    replaced: [],
    specVersion: undefined,
  }));
  const plan = { actions: changes, planId: "", removedRestrictions: [] };
  const digest = createHash("sha256")
    .update(DeployStackRequest.encode({ ...request, planId: "", message: undefined, allowOpening: undefined }).finish())
    .update(DeployStackResponse.encode({ ...plan, warnings: [] }).finish())
    .digest("hex");
  return { actions: [...actions], warnings: [], removedRestrictions: [], planId: digest.slice(0, ID_LENGTH) };
};

/** Throws TswarmError `conflict` if the request names another plan. */
export const checkPlan = ({ name, planId }: DeployStackRequest, plan: DeployStackResponse): void => {
  if (planId === "" || planId === plan.planId) return;
  throw fieldError(
    "conflict",
    "planId",
    `the stack ${name}, its file or the options have changed since plan ${planId} was made`,
    "Make a new plan with `tsctl stack plan`",
  );
};
