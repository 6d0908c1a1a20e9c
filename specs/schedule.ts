// Schedules of jobs, in the format of cron.
import { Cron } from "croner";
import { Schedule } from "#proto/gen/types.ts";
import type { Issues } from "./issues.ts";

/** Names such as "@daily" stand for five fields. */
const FIVE_FIELDS = /^\s*(@\w+|\S+(\s+\S+){4})\s*$/;

/** Longer lists could keep the leader busy. */
export const MAX_LENGTH = 200;

/**
 * The first scheduled time after `after`, both in ms since the epoch. 0 if there is none. Throws if the schedule is
 * invalid.
 *
 * Hours and minutes that are skipped when daylight saving begins run directly afterwards, and those that occur twice when
 * it ends run once. This does not concern intervals: expressions with `*` as minute or hour.
 */
export const nextRun = ({ cron, timeZone }: Schedule, after: number): number =>
  new Cron(cron, { mode: "5-part", fixedTimeRule: "no-wildcard", timezone: timeZone || "UTC" })
    .nextRun(new Date(after))
    ?.getTime() ?? 0;

const isTimeZone = (name: string): boolean => {
  try {
    new Intl.DateTimeFormat("en", { timeZone: name });
    // Offsets such as "+02:00" ignore daylight saving, and only some versions of Node.js know them.
    return !/^[+-]/.test(name);
  } catch {
    return false;
  }
};

/** What is wrong with the expression. Undefined if it is valid. */
const problemOf = (cron: string): string | undefined => {
  if (cron === "") return "it is missing, and the other settings of the schedule need it";
  if (cron.length > MAX_LENGTH) return `it has more than ${MAX_LENGTH} characters`;
  if (!FIVE_FIELDS.test(cron)) return `"${cron}" does not have five fields`;
  try {
    const never = nextRun(Schedule.fromPartial({ cron }), 0) === 0;
    return never ? `"${cron}" never occurs` : undefined;
  } catch (error) {
    const why = error instanceof Error ? error.message.replace(/^CronPattern: |\.$/g, "") : String(error);
    return `"${cron}" is not a schedule: ${why.charAt(0).toLowerCase()}${why.slice(1)}`;
  }
};

export const checkCron = (issues: Issues, field: string, cron: string): void => {
  const problem = problemOf(cron);
  const remedy =
    'Write minute, hour, day of the month, month and day of the week, such as "0 3 * * *" for 3:00 every day';
  issues.check(problem === undefined, field, problem ?? "", remedy);
};

export const checkTimeZone = (issues: Issues, field: string, name: string): void => {
  const remedy = "Use a name such as Europe/Berlin";
  issues.check(name === "" || isTimeZone(name), field, `there is no time zone "${name}"`, remedy);
};
