// Reads and writes `service.update_status`, and the update settings that apply in each state.

import type { Tx, WriteContext } from "#control-plane/state/types.ts";
import {
  type Service,
  type TaskReason,
  UpdateConfig,
  UpdateOrder,
  UpdateState,
  type UpdateStatus,
} from "#proto/gen/types.ts";
import { isInProgress, isRollback, isUnfinished } from "#proto/model/service.ts";
import { orderOf } from "#specs/update-policy.ts";

/** The update settings of services without any: one task at a time, each monitored for 5 s. */
export const DEFAULT_UPDATE: UpdateConfig = UpdateConfig.fromPartial({ parallelism: 1, monitorMs: 5000 });

export const updateStateOf = ({ updateStatus }: Service): UpdateState =>
  updateStatus?.state ?? UpdateState.UPDATE_STATE_UNSPECIFIED;

export const updateConfigOf = (service: Service): UpdateConfig =>
  (isRollback(updateStateOf(service)) ? service.spec?.rollback : service.spec?.update) ?? DEFAULT_UPDATE;

const UPDATE: TaskReason = { code: "update", text: "the service was updated" };
const ROLLBACK: TaskReason = { code: "rollback", text: "the service was rolled back" };

export const ROTATED: TaskReason = { code: "secret", text: "a secret was rotated" };

export const isUpdateReason = ({ code }: TaskReason): boolean => code === UPDATE.code || code === ROLLBACK.code;

export const updateReasonOf = (service: Service): TaskReason =>
  isRollback(updateStateOf(service)) ? ROLLBACK : UPDATE;

/** How many slots may be replaced at the same time. */
export const batchSize = ({ parallelism }: UpdateConfig = DEFAULT_UPDATE): number => parallelism || Infinity;

/** Whether a new task starts while the old one runs, if there is room for both. */
export const isStartFirst = (service: Service, config = service.spec?.update): boolean =>
  orderOf(service, config) === UpdateOrder.START_FIRST;

/** An update or rollback is in progress, or was paused. */
export const isUpdating = ({ updateStatus }: Service): boolean => isUnfinished(updateStatus);

/** Changes some fields of the status. Returns the service as written. */
export const amendStatus = (tx: Tx, service: Service, fields: Partial<UpdateStatus>): Service => {
  const written: Service = { ...service, updateStatus: { ...service.updateStatus!, ...fields } };
  tx.put("service", written);
  return written;
};

/** Enters another state, and drops the details of the last one. */
export const nextStatus = (
  before: UpdateStatus | undefined,
  state: UpdateState,
  message: string,
  now: number,
): UpdateStatus => {
  const begins = isInProgress(state);
  const startedAt = begins ? now : (before?.startedAt ?? now);
  const status: UpdateStatus = { state, startedAt, completedAt: begins ? 0 : now, message };
  if (before?.stable !== undefined && !begins) status.stable = before.stable;
  if (before?.restoresRelease && !isRollback(state)) status.restoresRelease = true;
  return status;
};

/** Writes the status of `nextStatus`. Returns the service as written. */
export const setStatus = (
  { tx, ctx }: { readonly tx: Tx; readonly ctx: WriteContext },
  service: Service,
  state: UpdateState,
  message: string,
): Service => {
  const written: Service = { ...service, updateStatus: nextStatus(service.updateStatus, state, message, ctx.now) };
  tx.put("service", written);
  return written;
};
