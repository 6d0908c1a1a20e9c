// `docker stack deploy` updates each service of its file, changed or not. The managers can't tell that from `docker service update`.

import { sameData } from "#base/same-data.ts";
import { retryFailed } from "#control-plane/orchestrator/jobs/retry-failed.ts";
import type { Tx } from "#control-plane/state/types.ts";
import type { Service } from "#proto/gen/types.ts";
import { objectName, stackOf } from "#proto/model/object-names.ts";

/** Repeats the failed tasks after an update through Docker's API that changes nothing, as a repeated deployment does. Returns warnings. */
export const repeatFailedOfStack = (tx: Tx, before: Service, after: Service): string[] => {
  const mayBeDeployment = stackOf(after) !== "" && sameData(before.spec, after.spec);
  return mayBeDeployment && retryFailed(tx, after) ? [`the failed tasks of ${objectName(after)} run again`] : [];
};
