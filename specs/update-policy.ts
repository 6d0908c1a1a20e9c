// The order and the failure action that apply to a service. A stored spec has them only if its user has stated them.

import {
  FailureAction,
  RestartCondition,
  type Service,
  type ServiceSpec,
  type UpdateConfig,
  UpdateOrder,
} from "#proto/gen/types.ts";
import { writtenByService } from "#proto/model/data.ts";
import { isJob } from "#proto/model/service.ts";
import { hasPinnedAddress } from "#proto/model/task.ts";
import { ingressPorts } from "#specs/network/ports.ts";
import { needsOneWriter } from "#specs/replica-data.ts";

type Subject = Pick<Service, "spec" | "data">;

const isStatelessServer = (service: Subject): boolean =>
  !isJob(service.spec) && writtenByService(service).length === 0 && !needsOneWriter(service);

const startsFirstByDefault = (service: Subject): boolean => {
  const { routes, ports, task, update } = service.spec!;
  const isPublished = routes.length + ingressPorts(ports).length > 0;
  const runsOnce = task?.restart?.condition === RestartCondition.RESTART_NONE;
  // A rollback must not overlap tasks either if the user has ruled that out for updates.
  const isExclusive =
    update?.order === UpdateOrder.STOP_FIRST ||
    hasPinnedAddress({ spec: task }) ||
    Boolean(task?.container?.devices.length);
  return isPublished && !runsOnce && !isExclusive && isStatelessServer(service);
};

/**
 * A replica with data of its own stops first, whatever the spec says.
 * @param config that of the service's updates or rollbacks
 */
export const orderOf = (service: Subject, config: UpdateConfig | undefined): UpdateOrder => {
  const startsFirst = config?.order
    ? config.order === UpdateOrder.START_FIRST && !needsOneWriter(service)
    : startsFirstByDefault(service);
  return startsFirst ? UpdateOrder.START_FIRST : UpdateOrder.STOP_FIRST;
};

/** If the user has asked for start-first, a replacement waits for room beside the old task. By default, that task stops instead. */
export const insistsOnStartFirst = (service: Subject, config = service.spec?.update): boolean =>
  Boolean(config?.order) && orderOf(service, config) === UpdateOrder.START_FIRST;

/** That of updates. The former version may not understand what the new one has written, so a service with data pauses. */
export const failureActionOf = (service: Subject): FailureAction => {
  const { update, routes } = service.spec!;
  if (update?.failureAction) return update.failureAction;
  return routes.length > 0 && isStatelessServer(service) ? FailureAction.FAILURE_ROLLBACK : FailureAction.FAILURE_PAUSE;
};

/** The spec with the values that apply, for display. */
export const withEffectivePolicies = (service: Subject): ServiceSpec => {
  const spec = service.spec!;
  const { update, rollback } = spec;
  return {
    ...spec,
    update: update && { ...update, order: orderOf(service, update), failureAction: failureActionOf(service) },
    rollback: rollback && {
      ...rollback,
      order: orderOf(service, rollback),
      failureAction: rollback.failureAction || FailureAction.FAILURE_PAUSE,
    },
  };
};
