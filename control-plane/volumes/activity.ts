// What the jobs do or wait for, as their records show it to users.

import type { Tx } from "#control-plane/state/types.ts";
import { VolumeStep } from "#proto/gen/dispatcher.ts";
import type { VolumeActivity } from "#proto/gen/types.ts";

export const WORK_TABLES = ["move", "backup", "restore"] as const;

/** The record for which a job works. */
export type Subject = { readonly table: (typeof WORK_TABLES)[number]; readonly id: string };

export type Activity = Omit<VolumeActivity, "since">;

export const subjectKey = ({ table, id }: Subject): string => `${table} ${id}`;

export const waitingFor = (what: string): Activity => ({ text: `waits for ${what}`, isWaiting: true });

const STEPS: Partial<Record<VolumeStep, Activity>> = {
  [VolumeStep.VOLUME_COMMAND]: waitingFor("its command `before`"),
  [VolumeStep.VOLUME_ROOM]: waitingFor("disk space that other backups, restores or moves have claimed"),
  [VolumeStep.VOLUME_UPLOAD]: { text: "uploads the files", isWaiting: false },
};

export const activityOf = (step: VolumeStep): Activity | undefined => STEPS[step];

/** Also clears what a former leader has recorded. @param activities by `subjectKey` */
export const recordActivities = (tx: Tx, now: number, activities: ReadonlyMap<string, Activity>): void => {
  for (const table of WORK_TABLES)
    for (const record of [...tx.all(table)]) {
      const next = activities.get(subjectKey({ table, id: record.id }));
      if (next?.text !== record.activity?.text) tx.put(table, { ...record, activity: next && { ...next, since: now } });
    }
};
