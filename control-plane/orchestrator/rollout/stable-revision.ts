// What a service runs outside of its rollout, and to what a rollback returns (docs/design/releases.md).

import { sameData } from "#base/same-data.ts";
import { withOwnSecrets, withPresentSecrets } from "#control-plane/scheduler/present-secrets.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { RestartCondition, type Service, type ServiceSpec, type TaskSpec, UpdateState } from "#proto/gen/types.ts";
import { hasCanary } from "#proto/model/canary.ts";
import { hasCandidate, stableSpecOf } from "#proto/model/revision.ts";
import { isJob } from "#proto/model/service.ts";
import { isRunning } from "#proto/model/task.ts";
import { runsOnce } from "../slot.ts";
import { onPresentNetworks, previousOnPresentNetworks } from "./present-networks.ts";

/** The service has a candidate that must not reach replicas now: its update is paused, or waits for another service or a canary. */
export const isHeldBack = (service: Service): boolean =>
  hasCandidate(service) &&
  (service.waitsFor !== "" || hasCanary(service) || service.updateStatus!.state === UpdateState.UPDATE_PAUSED);

/** The spec for a container of the stable revision. Undefined if a user has removed a network or right that it needs. */
export const stableTaskSpec = (tx: ReadTx, service: Service): TaskSpec | undefined =>
  withPresentSecrets(tx, onPresentNetworks(tx, stableSpecOf(service), service.spec)?.task);

/** Undoing a release that has also started the service must not take it down. Undoing a mere scaling may. */
const stillStarted = (tx: ReadTx, previous: ServiceSpec, service: Service): ServiceSpec => {
  const present = service.spec!;
  const mayComplete = previous.task?.restart?.condition === RestartCondition.RESTART_ON_FAILURE;
  const serves = !mayComplete || tx.tasksOfService(service.id).some(isRunning);
  const isServer = !isJob(previous) && !runsOnce(previous.task) && serves;
  const isRelease = !sameData(previous.task, present.task);
  return isServer && isRelease && previous.replicas === 0 ? { ...previous, replicas: present.replicas } : previous;
};

/** The spec that a rollback restores. Undefined if there is none, or if one of its networks was removed. */
export const rollbackTarget = (tx: ReadTx, service: Service): ServiceSpec | undefined => {
  const spec = previousOnPresentNetworks(tx, service);
  return spec && stillStarted(tx, withOwnSecrets(tx, service, spec), service);
};
