// Findings must not advise a rollback that would be refused. So it is tried in a transaction that is never committed.

import { TswarmError } from "#base/errors.ts";
import { watchOpenings } from "#control-plane/operations/openings/watch.ts";
import { liftedBy } from "#control-plane/orchestrator/rollout/openings.ts";
import type { State } from "#control-plane/state/types.ts";
import { RolloutPhase, type ServiceRollout } from "#proto/gen/control.ts";
import type { Service } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { restrictionList } from "#proto/model/opening.ts";
import { hasCandidate } from "#proto/model/revision.ts";
import { isLive } from "#proto/model/task.ts";
import { updateService } from "./services.ts";

const isTroubled = (state: State, { id }: Service, { phase, failing, isCanary }: ServiceRollout): boolean =>
  phase !== RolloutPhase.ROLLOUT_WORKING ||
  failing > 0 ||
  isCanary === true ||
  state.tasksOfService(id).some((task) => isLive(task) && (task.attempts > 0 || task.downSince !== undefined));

/** Why an update that is in trouble can't be rolled back now, and what helps. Undefined for all other services. */
export const rollbackRefusal = (
  state: State,
  service: Service,
  rollout: ServiceRollout,
  now: number,
): string | undefined => {
  if (!hasCandidate(service) || !isTroubled(state, service, rollout)) return undefined;
  const request = { id: service.id, version: service.meta!.version, spec: undefined, rollback: true };
  try {
    const tx = state.begin();
    const name = objectName(service);
    const openings = watchOpenings(tx, { networks: [], services: [name] });
    updateService(tx, { now, newId: () => "" }, request);
    const lifted = liftedBy(openings());
    if (lifted.length === 0) return undefined;
    return `it removes ${restrictionList(lifted)}. If you mean that, run \`tsctl service rollback --allow-opening ${name}\``;
  } catch (error) {
    if (!(error instanceof TswarmError)) throw error;
    const [issue] = error.issues;
    return issue ? `${issue.reason}. ${issue.remedy}` : error.message;
  }
};
