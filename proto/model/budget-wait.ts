import type { BudgetWait } from "#proto/gen/types.ts";

/** Such as "waits for web.1, which does not serve". */
export const budgetWaitText = ({ replicas }: Pick<BudgetWait, "replicas">): string =>
  `waits for ${replicas.join(", ")}, which ${replicas.length === 1 ? "does" : "do"} not serve`;
