// Events in words, with similar ones combined, and together with what the nodes have repaired.
import type { Cluster, Node } from "#diagnosis/records/cluster.ts";
import type { Difference, EventRecord } from "#diagnosis/records/records.ts";
import { shortImage, taskName } from "#diagnosis/records/text.ts";

export type EventKind = "wrong" | "change" | "repaired" | "info";

export type ShownEvent = {
  readonly key: string;
  /** ms; of the newest one */
  readonly at: number;
  readonly kind: EventKind;
  /** The name of the object that it happened to. */
  readonly name: string;
  readonly about: readonly [view: "services" | "nodes" | "networks" | "events", name?: string];
  readonly text: string;
  /** The text without what distinguishes the tasks of a service. */
  readonly summary: string;
  readonly times: number;
  /** Who has caused it. May be empty. */
  readonly user: string;
};

/** What the actions of docs/reference/events.md mean, after the name of the object. */
const WORDS: Readonly<Record<string, string>> = {
  "task pending": "waiting for a node",
  "task start": "started",
  "task health_status": "health",
  "task die": "ended",
  "task reject": "could not be started",
  "task give_up": "given up",
  "task replace": "replaced",
  "task keep": "kept",
  "task stop": "stopped",
  "task orphan": "lost",
  "service update_started": "gets new tasks",
  "service update_paused": "update paused",
  "service update_completed": "update completed",
  "service rollback_started": "is rolled back",
  "service rollback_paused": "rollback paused",
  "service rollback_completed": "rollback completed",
  "service pending": "waits for another service",
  "network connect": "was connected to a container",
  "network disconnect": "was disconnected from a container",
  "policy deny": "connection denied",
  "policy audit": "connection audited",
  "node create": "joined",
  "node down": "is down",
  "node ready": "is ready again",
  "node degraded": "gets no new tasks",
  "node recovered": "works again",
};

/** The same for actions that mean the same for all types. */
const COMMON_WORDS: Readonly<Record<string, string>> = {
  create: "was created",
  update: "was changed",
  open: "became more open",
  remove: "was removed",
  destroy: "was removed",
};

const WRONG = new Set(["die", "reject", "give_up", "orphan", "update_paused", "rollback_paused", "down", "degraded"]);
/** What users do, and what follows from it. */
const CHANGES = new Set(["service", "task", "node"]);

/** Whether a task of a job has done its work. */
export const isCompletion = ({ code }: EventRecord): boolean => code === "completed";

const kindOf = (event: EventRecord): EventKind => {
  const { type, action, code } = event;
  if (isCompletion(event)) return "info";
  if (WRONG.has(action) || code === "unhealthy") return "wrong";
  return CHANGES.has(type) ? "change" : "info";
};

const summaryOf = ({ type, action, reason }: EventRecord): string => {
  const words =
    WORDS[`${type === "container" ? "task" : type} ${action}`] ?? COMMON_WORDS[action] ?? action.replaceAll("_", " ");
  return reason === "" ? words : `${words}: ${reason}`;
};

/** No link shows what their names stand for. */
const WITHOUT_PAGE = new Set(["volume", "secret", "config"]);

const eventText = (event: EventRecord): string => {
  const { type, action, reason, node, image } = event;
  const isTask = type === "task" || type === "container";
  const words = summaryOf({ ...event, reason: "" });
  const place = (isTask || type === "volume") && node !== "" ? ` on ${node}` : "";
  const version = action === "start" && image !== "" ? ` with ${shortImage(image)}` : "";
  const noun = WITHOUT_PAGE.has(type) ? `${type} ` : "";
  return `${noun}${words}${place}${version}${reason === "" ? "" : `: ${reason}`}`;
};

const aboutOf = ({ type, name, service }: EventRecord): ShownEvent["about"] => {
  if (service !== "") return ["services", service];
  if (type === "node") return ["nodes", name];
  return type === "network" ? ["networks", name] : ["events"];
};

/** Events with the same key are alike, so they are combined. */
const toShown = (event: EventRecord): ShownEvent => ({
  key: [event.at, event.id, event.action, event.name, event.reason].join(),
  at: event.at,
  kind: kindOf(event),
  name: taskName(event.name),
  about: aboutOf(event),
  text: eventText(event),
  summary: summaryOf(event),
  times: 1,
  user: event.user,
});

/** Which events are shown. Empty parts select all. */
export type EventSelection = { readonly kind?: string | undefined; readonly find?: string | undefined };

const isSelected = ({ kind, name, text, user }: ShownEvent, { kind: only, find }: EventSelection): boolean =>
  (!only || kind === only) && (!find || `${name} ${text} ${user}`.toLowerCase().includes(find.toLowerCase()));

export type EventPage = {
  /** Newest first. */
  readonly events: readonly EventRecord[];
  /** ms; the next page has the events up to this time. 0: there are no older ones. */
  readonly next: number;
};

/** A page of what the managers have recorded. */
export type PastEvents = EventPage & {
  /** ms; of older events, only those are left that matter most. 0: nothing was forgotten */
  readonly missingBefore: number;
};

/** The stream has the events of this time, but not more than `MAX_RECENT_EVENTS`. */
export const RECENT_MS = 3_600_000;
export const MAX_RECENT_EVENTS = 2_000;

/**
 * The keys of the events to drop if there are too many: those before the last hour, and then the oldest ones of the services
 * that have most. So a large service does not displace the others. Events without a service count by their type.
 * @param events oldest first
 */
export const excessEvents = (events: ReadonlyMap<string, EventRecord>, now: number): string[] => {
  if (events.size <= MAX_RECENT_EVENTS) return [];
  const counts = new Map<string, number>();
  const ranked = [...events].reverse().map(([key, { at, service, type }]) => {
    const group = service || `type ${type}`;
    const newer = counts.get(group) ?? 0;
    counts.set(group, newer + 1);
    return { key, rank: at < now - RECENT_MS ? events.size : newer };
  });
  ranked.sort((a, b) => a.rank - b.rank);
  return ranked.slice(MAX_RECENT_EVENTS).map(({ key }) => key);
};

/** A page has about this many events. Those of the same time are never split. */
const PAGE_SIZE = 400;

/** The first page of these events. @param events newest first */
export const pageOf = (events: readonly EventRecord[], selection: EventSelection): EventPage => {
  const selected = events.filter((event) => isSelected(toShown(event), selection));
  const first = selected[PAGE_SIZE - 1]?.at ?? 0;
  const page = selected.filter(({ at }) => at >= first);
  return { events: page, next: page.length < selected.length ? first - 1 : 0 };
};

const toRepair = ({ name }: Node, difference: Difference, kind: EventKind): ShownEvent => {
  const { kind: object, object: of, problem, action, since } = difference;
  const text = `${object} ${of}: ${problem}, ${action}`;
  const key = `${name}.${text}.${since}`;
  return { key, at: since, kind, name, about: ["nodes", name], text, summary: text, times: 1, user: "" };
};

/** Similar events are combined if there is less time than this between them. */
const MAX_GAP_MS = 600_000;
/** Fewer tasks are not combined, so that their names stay visible. */
const MIN_TASKS = 4;

/** One line for events that differ only in the task. */
const combine = (group: readonly ShownEvent[]): ShownEvent[] => {
  const names = new Set(group.map(({ name }) => name));
  const [first] = group;
  if (names.size >= MIN_TASKS && first!.about[0] === "services") {
    const text = `${names.size} tasks ${first!.summary}`;
    return [{ ...first!, name: first!.about[1] ?? "", text, times: group.length > names.size ? group.length : 1 }];
  }
  return [...Map.groupBy(group, ({ name }) => name).values()].map((same) => {
    const newest = same[0]!;
    // They may have happened on different nodes.
    const text = same.every((event) => event.text === newest.text) ? newest.text : newest.summary;
    return { ...newest, text, times: same.length };
  });
};

type Happened = Pick<Cluster, "events" | "nodes">;

/** Each event and repair by itself, newest first. */
export const singleEvents = ({ events, nodes }: Happened, selection: EventSelection): ShownEvent[] => {
  const repairs = nodes.flatMap((node) => [
    ...(node.drift?.differences.map((difference) => toRepair(node, difference, "wrong")) ?? []),
    ...(node.drift?.repaired.map((difference) => toRepair(node, difference, "repaired")) ?? []),
  ]);
  const all = [...events.map(toShown), ...repairs].filter((event) => isSelected(event, selection));
  return all.sort((a, b) => b.at - a.at);
};

/** Newest first. Similar events are one line at the place of the newest one. */
export const shownEvents = (happened: Happened, selection: EventSelection = {}): ShownEvent[] => {
  const groups: ShownEvent[][] = [];
  /** The groups that may still grow. */
  const open = new Map<string, ShownEvent[]>();
  for (const event of singleEvents(happened, selection)) {
    const id = `${event.about.join()} ${event.summary}`;
    const group = open.get(id);
    if (group !== undefined && group.at(-1)!.at - event.at < MAX_GAP_MS) {
      group.push(event);
      continue;
    }
    const next = [event];
    open.set(id, next);
    groups.push(next);
  }
  return groups.flatMap(combine).sort((a, b) => b.at - a.at);
};
