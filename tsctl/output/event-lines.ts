// Events as text. When many tasks of a service start, or one fails again and again, one line stands for all these events.
import type { Event } from "#proto/gen/control.ts";
import { shownReason } from "#proto/model/task-reasons.ts";
import { authorText } from "#proto/model/user.ts";
import { escapeLine } from "#tsctl/output/control-characters.ts";

/** Similar events are combined if there is less time than this between them. */
const MAX_GAP_MS = 60_000;
/** Fewer events are not combined, so that the names of the tasks stay visible. */
const MIN_COMBINED = 4;
/** Groups that lasted at least this long are shown with their end. */
const SHOWN_DURATION_MS = 5_000;

/** Groups similar events of the same service's tasks. */
const groupsOf = (events: readonly Event[]): Event[][] => {
  const groups: Event[][] = [];
  /** Service id → the groups that may still grow, by what happened. */
  const open = new Map<string, Map<string, Event[]>>();
  for (const event of events) {
    const { type, action, serviceId, at } = event;
    // What happens after a change of the service gets a new line.
    if (type === "service") open.delete(serviceId);
    const ofService = open.get(serviceId) ?? new Map<string, Event[]>();
    const key = JSON.stringify([action, shownReason(event)]);
    const known = ofService.get(key);
    if (known !== undefined && at - known.at(-1)!.at < MAX_GAP_MS) {
      known.push(event);
      continue;
    }
    const group = [event];
    groups.push(group);
    if (type === "task") open.set(serviceId, ofService.set(key, group));
  }
  return groups;
};

const timeText = (at: number): string => new Date(at).toISOString();

const lineOf = (event: Event, subject: string, place: string, end = ""): string => {
  const { at, type, action } = event;
  const reason = shownReason(event);
  const user = authorText(event);
  const text = `${type} ${action} ${subject}${place === "" ? "" : ` on ${place}`}${reason === "" ? "" : `: ${reason}`}${user === "" ? "" : `, by ${user}`}`;
  return `${timeText(at)} ${escapeLine(text)}${end}\n`;
};

/** One line for each event, such as "2026-05-26T15:00:00.000Z task die web.1 on node2: non-zero exit (1)". */
export const eventLines = (events: readonly Event[]): string =>
  events.map((event) => lineOf(event, event.name, event.type === "node" ? "" : event.node)).join("");

/** "task start web (30 tasks) on 3 nodes", or "task die web.1 on node2: non-zero exit (1) (9 times until …)". */
const combinedLine = (group: readonly Event[]): string => {
  const [first] = group as [Event, ...Event[]];
  const last = group.at(-1)!;
  const tasks = new Set(group.map(({ name }) => name));
  const nodes = new Set(group.map(({ node }) => node).filter((node) => node !== ""));
  const times = group.length > tasks.size ? [`${group.length} times`] : [];
  const until = last.at - first.at < SHOWN_DURATION_MS ? [] : [`until ${timeText(last.at)}`];
  const end = [...times, ...until].join(" ");
  return lineOf(
    first,
    tasks.size === 1 ? first.name : `${first.service} (${tasks.size} tasks)`,
    nodes.size > 1 ? `${nodes.size} nodes` : [...nodes].join(""),
    end === "" ? "" : ` (${end})`,
  );
};

/**
 * Like `eventLines`, with one line for many similar events of a service's tasks. It has the place of the first of them.
 */
export const combinedEventLines = (events: readonly Event[]): string => {
  const large = groupsOf(events).filter((group) => group.length >= MIN_COMBINED);
  const groupOf = new Map(large.flatMap((group) => group.map((event) => [event, group])));
  const lines = events.map((event) => {
    const group = groupOf.get(event);
    if (group === undefined) return eventLines([event]);
    return event === group[0] ? combinedLine(group) : "";
  });
  return lines.join("");
};
