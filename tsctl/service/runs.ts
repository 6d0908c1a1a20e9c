// Describes the runs of jobs with a schedule.

import type { Service } from "#proto/gen/types.ts";
import { ago, durationText } from "#tsctl/output/human.ts";

/** "5 hours ago, ended after 3 minutes". Empty if there was no run on the schedule yet. */
export const lastRunText = ({ runs }: Service, now: number): string => {
  if (runs === undefined || runs.startedAt === 0) return "";
  const { startedAt, endedAt } = runs;
  const end = endedAt === 0 ? "in progress" : `ended after ${durationText(endedAt - startedAt)}`;
  return `${ago(startedAt, now)}, ${end}`;
};

/** "in 5 hours". Empty if there is no schedule. */
export const nextRunText = ({ runs }: Service, now: number): string =>
  runs === undefined || runs.nextAt === 0 ? "" : `in ${durationText(runs.nextAt - now)}`;
