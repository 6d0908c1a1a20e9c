import type { BudgetWait } from "#proto/gen/types.ts";

/** Such as "waits for web.1, which does not serve". */
export const budgetWaitText = ({
  service,
  replicas,
  forSuccessors,
}: Pick<BudgetWait, "service" | "replicas" | "forSuccessors">): string => {
  // A user gets no names from the stacks of others.
  if (service === "") return "waits for a service of another stack";
  if (replicas.length === 0) return `waits for the update of ${service}`;
  if (forSuccessors) return `waits for the replacement of ${replicas.join(", ")} to serve`;
  return `waits for ${replicas.join(", ")}, which ${replicas.length === 1 ? "does" : "do"} not serve`;
};
