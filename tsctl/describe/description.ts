// What `tsctl describe` says about an object, and its format.

import type { Finding } from "#diagnosis/findings/findings.ts";
import type { Event } from "#proto/gen/control.ts";
import { escapeLine } from "#tsctl/output/control-characters.ts";
import { combinedEventLines, eventLines } from "#tsctl/output/event-lines.ts";
import { renderFields } from "#tsctl/output/fields.ts";
import { findingText } from "#tsctl/output/finding.ts";
import { ago } from "#tsctl/output/human.ts";
import { layoutTable } from "#tsctl/output/table.ts";

/** Something that should be true. */
export type Condition = {
  readonly name: string;
  readonly holds: boolean;
  /** If the condition does not hold, a user has chosen that, and nothing has failed. */
  readonly isDeliberate?: boolean;
  /** If the condition does not hold, the cluster is still working on it, and nothing has failed. */
  readonly isOngoing?: boolean;
  /** ms since the epoch; since when it holds, or does not. Undefined or 0 if that is unknown. */
  readonly since?: number | undefined;
  readonly text: string;
  /** The next command to type if the condition does not hold, and there is no finding. */
  readonly next?: string | undefined;
};

export type Description = {
  readonly fields: readonly (readonly [string, unknown])[];
  readonly conditions: readonly Condition[];
  readonly findings: readonly Finding[];
  /** What else the managers say about it. */
  readonly notes?: readonly string[];
  /** Why its tasks were created and stopped. */
  readonly reasons?: readonly string[];
  /** The next command to type if all conditions hold. */
  readonly next: string;
};

/** The whole description should fit on one screen. */
const MAX_EVENT_LINES = 10;

const section = (title: string, text: string): string => (text === "" ? "" : `\n${title}:\n${text}`);

const indented = (text: string): string => text.replace(/^(?=.)/gm, "  ");

export const isAnyWrong = (findings: readonly Finding[]): boolean => findings.some(({ kind }) => kind === "wrong");

const markOf = ({ holds, isDeliberate, isOngoing }: Condition): string => {
  if (holds) return "ok";
  if (isOngoing) return "ongoing";
  return isDeliberate ? "off" : "FAILED";
};

/** The state of the object, its conditions and the causes of problems. */
export const stateText = (
  { fields, conditions, findings, notes = [], reasons = [] }: Description,
  now: number,
  hasColours = false,
): string => {
  const rows = conditions.map((condition) => [
    `  ${markOf(condition)}`,
    condition.name,
    condition.since ? ago(condition.since, now) : "",
    condition.text,
  ]);
  const textsOf = (isAdvice: boolean): string[] =>
    findings
      .filter(({ kind }) => (kind === "advice") === isAdvice)
      .map((finding) => findingText(finding, now, hasColours));
  const causes = [...textsOf(false), ...notes.map((note) => `  ${escapeLine(note)}\n`)];
  return [
    renderFields(fields),
    section("Conditions", layoutTable(rows)),
    section("Causes", causes.join("")),
    section("Advice", textsOf(true).join("")),
    section("Reasons of tasks", reasons.map((line) => `  ${escapeLine(line)}\n`).join("")),
  ].join("");
};

export const latestEvents = (events: readonly Event[]): string => {
  const lines = combinedEventLines(events).split("\n").slice(0, -1).slice(-MAX_EVENT_LINES);
  const latest = lines.map((line) => `${line}\n`).join("");
  // The events of its tasks soon displace that of a change.
  const change = eventLines(events.filter(({ type, user }) => type !== "task" && user !== "").slice(-1));
  return (
    section("Last change", latest.includes(change) ? "" : indented(change)) + section("Latest events", indented(latest))
  );
};

export const nextCommand = ({ findings, conditions, next }: Description): string => {
  const unmet = conditions.find((condition) => !condition.holds && condition.next !== undefined);
  const first = findings.find(({ kind }) => kind !== "advice");
  return `\nNext: ${escapeLine(first?.command ?? unmet?.next ?? next)}\n`;
};
