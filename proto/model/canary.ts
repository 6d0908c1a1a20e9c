// Questions about the canary with which an update may begin.
import type { Comparison, Tally } from "#proto/gen/traffic.ts";
import { type Service, type Task, UpdateState } from "#proto/gen/types.ts";
import { hasCandidate } from "./revision.ts";

/** A canary keeps the update from replacing replicas. Its tasks may still be starting. */
export const hasCanary = (service: Service | undefined): boolean =>
  service?.updateStatus?.canary?.promotedAt === 0 && service.spec?.canary !== undefined && !service.pendingDelete;

/** The update should begin with a canary, which has not happened yet. Rollbacks of stacks have none. */
export const isCanaryDue = (service: Service): boolean => {
  if (service.spec?.canary === undefined || !hasCandidate(service)) return false;
  const { state, canary, restoresRelease, resumeMessage } = service.updateStatus!;
  // An obstacle pauses an update only after its canary.
  return state === UpdateState.UPDATE_UPDATING && !canary && !restoresRelease && resumeMessage === undefined;
};

/** The canary gets its share of the traffic. */
export const isObserved = (service: Service | undefined): boolean =>
  hasCanary(service) && service!.updateStatus!.canary!.observedSince > 0;

/** The percentage of the traffic for the tasks of the present canary. Undefined after its promotion: each gets as much as a replica. */
export const canaryShare = (service: Service): number | undefined => {
  if (service.updateStatus?.canary?.promotedAt) return undefined;
  return isObserved(service) ? service.spec!.canary!.sharePercent : 0;
};

/** The same for one task. Undefined for replicas. */
export const shareOfTask = (service: Service | undefined, task: Task): number | undefined => {
  if (!task.isCanary) return undefined;
  return task.specVersion === service?.specVersion ? canaryShare(service) : 0;
};

/** For a backend in a node view. */
export const isOfCanary = (backend: { readonly canaryShare?: number | undefined }): boolean =>
  backend.canaryShare !== undefined;

export type Sides = { readonly [Side in keyof Omit<Comparison, "_unknownFields">]: Tally };

export const noSides = (): Sides => ({ canary: { total: 0, failed: 0 }, former: { total: 0, failed: 0 } });

/** Changes `sum`. */
export const addTally = (sum: Tally, more: Tally | undefined): void => {
  const { total = 0, failed = 0 } = more ?? {};
  sum.total += total;
  sum.failed += Math.min(failed, total);
};
