// The release that a finding about a service may blame.
import { isGood } from "#control-plane/operations/releases/history.ts";
import { updateStateOf } from "#control-plane/orchestrator/rollout/status.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { LastRelease } from "#proto/gen/control.ts";
import type { Service } from "#proto/gen/types.ts";
import { stackOf } from "#proto/model/object-names.ts";
import { isRollback } from "#proto/model/service.ts";

/** The latest release of the service's stack. Undefined if it was undone, or if `stack rollback` has none to return to. */
export const lastReleaseOf = (tx: ReadTx, service: Service): LastRelease | undefined => {
  const [latest, ...earlier] = tx.releasesOf(stackOf(service));
  if (latest === undefined || latest.rollbackTo !== 0 || latest.isAbandoned || !earlier.some(isGood)) return undefined;
  const { number, deployedAt } = latest;
  const isUndone = isRollback(updateStateOf(service)) && service.updateStatus!.startedAt >= deployedAt;
  return isUndone ? undefined : { number, deployedAt };
};
