// The deadline of an update: it fails when it has made no progress for that long.

import type { UpdateStatus } from "#proto/gen/types.ts";
import { isRollback } from "#proto/model/service.ts";
import { changedAt, isLive, isWorking } from "#proto/model/task.ts";
import { isNotListening } from "#proto/model/task-error.ts";
import { formatDuration } from "#specs/quantities.ts";
import type { View } from "../pass.ts";
import { byNumber, type Slot, settledSince } from "../slot.ts";
import { hasFailed } from "./failure.ts";
import { updateConfigOf } from "./status.ts";

/**
 * Fails a rollout that has made no progress for the time of its deadline. Progress is that a new task runs. Its delay and
 * monitor time don't count, and neither does the time for which a canary is observed. Without a deadline, only a new task that
 * does not listen in time fails it.
 */
export const checkDeadline = (
  { service, ctx, wake }: View,
  status: UpdateStatus,
  slots: readonly Slot[],
): { readonly status: UpdateStatus; readonly failure?: string } => {
  const { deadlineMs, delayMs, monitorMs } = updateConfigOf(service);
  if (!deadlineMs) {
    const deaf = slots.flatMap(({ current }) => current).find((task) => isLive(task) && isNotListening(task));
    return deaf === undefined ? { status } : { status, failure: `${deaf.name} has failed: ${deaf.status!.error}` };
  }
  const { startedAt, state, message, canary } = status;
  const dueAt = canary?.observedSince && canary.observedSince + (service.spec?.canary?.forMs ?? 0);
  const known = Math.max(status.progressAt ?? 0, canary?.promotedAt || dueAt || 0);
  const good = slots.filter(({ current }) => !current.some((task) => hasFailed(task, startedAt)));
  const arrivedAt = (slot: Slot): number =>
    settledSince(slot) === 0 ? Math.max(...slot.current.map(changedAt)) : (settledSince(slot) ?? 0);
  const progressAt = good.reduce((last, slot) => Math.max(last, arrivedAt(slot)), known);
  const at = (progressAt >= startedAt ? progressAt + Math.max(delayMs, monitorMs) : startedAt) + deadlineMs;
  if (at > ctx.now) {
    wake(at);
    return { status: progressAt > known ? { ...status, progressAt } : status };
  }
  const late = slots
    .toSorted(byNumber)
    .flatMap(({ current }) => current.filter((task) => isLive(task) && !isWorking(task)))[0];
  const cause = [
    service.waitsFor && `it waits for ${service.waitsFor}`,
    isRollback(state) ? "" : message,
    late && `${late.name} does not run yet${late.status?.error ? `: ${late.status.error}` : ""}`,
  ].find(Boolean);
  return { status, failure: `no progress for ${formatDuration(deadlineMs)}${cause ? `, because ${cause}` : ""}` };
};
