import { throwIfInvalid } from "#base/errors.ts";
import { NodeAvailability, NodeRole, NodeSpec } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import { checkAllFields } from "./all-fields.ts";
import { Issues } from "./issues.ts";
import { checkLabels, checkName } from "./names.ts";

/** Validates the spec and returns the form that is stored. Throws TswarmError `invalid` with every issue. */
export const checkNodeSpec = (given: NodeSpec | undefined): NodeSpec => {
  const spec = given ?? NodeSpec.fromPartial({});
  checkAllFields("The node", spec);
  const issues = new Issues();
  if (specName(spec) !== "") checkName(issues, spec.annotations, "object");
  else checkLabels(issues, "annotations.labels", spec.annotations?.labels ?? {});
  const roles: number[] = [NodeRole.WORKER, NodeRole.MANAGER];
  issues.check(roles.includes(spec.role), "role", "it is neither worker nor manager", "Use worker or manager");
  const availabilities: number[] = [NodeAvailability.ACTIVE, NodeAvailability.PAUSE, NodeAvailability.DRAIN];
  issues.check(
    availabilities.includes(spec.availability),
    "availability",
    "it is unknown",
    "Use active, pause or drain",
  );
  throwIfInvalid("The node", issues.list);
  return { ...spec, annotations: spec.annotations ?? { name: "", labels: {} } };
};
