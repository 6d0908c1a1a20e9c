// The deadline of an update: it fails when it has made no progress for that long.

import type { Service } from "#proto/gen/types.ts";
import { isRollback } from "#proto/model/service.ts";
import { changedAt, isLive, isWorking } from "#proto/model/task.ts";
import { formatDuration } from "#specs/quantities.ts";
import type { Pass } from "../pass.ts";
import { byNumber, type Slot, settledSince } from "../slot.ts";
import { haltOrRollBack, hasFailed } from "./failure.ts";
import { amendStatus, updateConfigOf } from "./status.ts";

/**
 * Halts an update that has made no progress for the time of its deadline, and returns whether it did. Progress is that a new
 * task runs. Its delay and monitor time don't count, and neither does the time for which a canary is observed.
 */
export const haltAtDeadline = (pass: Pass, service: Service, slots: readonly Slot[]): boolean => {
  const { deadlineMs, delayMs, monitorMs } = updateConfigOf(service);
  if (!deadlineMs) return false;
  const { startedAt, state, message, canary } = service.updateStatus!;
  const dueAt = canary?.observedSince && canary.observedSince + (service.spec?.canary?.forMs ?? 0);
  const known = Math.max(service.updateStatus!.progressAt ?? 0, canary?.promotedAt || dueAt || 0);
  const good = slots.filter(({ current }) => !current.some((task) => hasFailed(task, startedAt)));
  const arrivedAt = (slot: Slot): number =>
    settledSince(slot) === 0 ? Math.max(...slot.current.map(changedAt)) : (settledSince(slot) ?? 0);
  const progressAt = good.reduce((last, slot) => Math.max(last, arrivedAt(slot)), known);
  const at = (progressAt >= startedAt ? progressAt + Math.max(delayMs, monitorMs) : startedAt) + deadlineMs;
  if (at > pass.ctx.now) {
    if (progressAt > known) amendStatus(pass.tx, service, { progressAt });
    pass.wake(at);
    return false;
  }
  const late = slots
    .toSorted(byNumber)
    .flatMap(({ current }) => current.filter((task) => isLive(task) && !isWorking(task)))[0];
  const cause = [
    service.waitsFor && `it waits for ${service.waitsFor}`,
    isRollback(state) ? "" : message,
    late && `${late.name} does not run yet${late.status?.error ? `: ${late.status.error}` : ""}`,
  ].find(Boolean);
  haltOrRollBack(pass, service, `no progress for ${formatDuration(deadlineMs)}${cause ? `, because ${cause}` : ""}`);
  return true;
};
