// When the state is saved between its scheduled times. Otherwise a recovery would pair new volumes with old releases and passwords.

import { sameData } from "#base/same-data.ts";
import type { ReadTx, StateEvent } from "#control-plane/state/types.ts";
import type { BackupSeries } from "#proto/gen/types.ts";
import { clusterSchedule, STATE_SERIES } from "#proto/model/backup.ts";
import { isRollingOut } from "#proto/model/service.ts";
import { changesDeployed, deployedDigest } from "./deployed.ts";

const QUIET_MS = 60_000;
/** For changes and updates that don't end. */
const LONGEST_DELAY_MS = 900_000;
/** Between the beginnings of two backups. */
const GAP_MS = 300_000;
const URGENT_GAP_MS = 30_000;

type Pending = {
  readonly firstAt: number;
  readonly lastAt: number;
  /** Set once volumes were saved, which ends the delay: when the newest of them was created. */
  readonly volumeCreatedAt?: number;
};

export type UnsavedChanges = {
  note(event: StateEvent): void;
  /** Must be called when any backup of the state begins. */
  noteBackup(): void;
  /** When the state needs a further backup (ms), or Infinity. */
  dueAt(series: BackupSeries, now: number): number;
};

const isUpdating = (state: ReadTx): boolean => [...state.all("service")].some(isRollingOut);

export const followUnsavedChanges = (state: ReadTx, monotonic: () => number): UnsavedChanges => {
  let pending: Pending | undefined;
  let beganAt = -Infinity;
  const changed = (): Pending => ({ firstAt: monotonic(), ...pending, lastAt: monotonic() });

  // The former leader may have left changes. But a recovery alone must not make an old state the latest one.
  const { recovery, last } = state.get("backup", STATE_SERIES) ?? {};
  if (recovery === undefined || recovery.state?.id !== last?.id) pending = changed();

  const delayOf = ({ firstAt, lastAt, volumeCreatedAt }: Pending): number => {
    if (volumeCreatedAt !== undefined) return beganAt + URGENT_GAP_MS - monotonic();
    const settledAt = Math.min(isUpdating(state) ? Infinity : lastAt + QUIET_MS, firstAt + LONGEST_DELAY_MS);
    return Math.max(settledAt, beganAt + GAP_MS) - monotonic();
  };

  return {
    note(event) {
      const { table, object, previous } = event;
      if (table === "task" || clusterSchedule(state.cluster()?.spec?.backup) === "") return;
      const hasNewSettings = table === "cluster" && !sameData(object.spec?.backup, previous?.spec?.backup);
      if (hasNewSettings || changesDeployed(event)) pending = changed();
      if (table !== "backup" || object.id === STATE_SERIES || !previous) return;
      if (object.last === undefined || sameData(object.last, previous.last)) return;
      pending = { ...changed(), volumeCreatedAt: Math.max(pending?.volumeCreatedAt ?? 0, object.last.createdAt) };
    },
    noteBackup() {
      pending = undefined;
      beganAt = monotonic();
    },
    dueAt(series, now) {
      if (series.schedule === "") return Infinity;
      if (series.failure !== undefined) return series.failure.retryAt;
      if (pending === undefined) return Infinity;
      const delayMs = delayOf(pending);
      // The digest reads all services.
      if (delayMs > 0 && pending.volumeCreatedAt === undefined) return now + delayMs;
      const lacksVolume = (pending.volumeCreatedAt ?? 0) > (series.last?.at ?? 0);
      if (lacksVolume || series.last?.deployed !== deployedDigest(state)) return now + Math.max(delayMs, 0);
      pending = undefined;
      return Infinity;
    },
  };
};
