// What happened in a slot, as a strip of time: an update is a staircase, a crash loop a comb.
import type { Service } from "#diagnosis/records/cluster.ts";
import type { EventRecord, TaskRecord } from "#diagnosis/records/records.ts";
import { isCompletion } from "./events.ts";

export type Segment = {
  /** ms */
  readonly from: number;
  readonly to: number;
  readonly look: "running" | "new" | "starting" | "failed";
  readonly image: string;
};

/** The life of one task. 0: it has not happened, or nobody knows when. */
type Life = {
  readonly id: string;
  image: string;
  version: number | undefined;
  createdAt: number;
  startedAt: number;
  endedAt: number;
  hasFailed: boolean;
};

const newLife = (id: string, image: string): Life => ({
  id,
  image,
  version: undefined,
  createdAt: 0,
  startedAt: 0,
  endedAt: 0,
  hasFailed: false,
});

const FAILURES = ["die", "reject"];

const addEvent = (life: Life, event: EventRecord): void => {
  const { action, at } = event;
  // A backup stops a task, and starts it again.
  if (action === "start" && life.endedAt > 0 && !life.hasFailed) life.endedAt = 0;
  else if (action === "start") life.startedAt ||= at;
  if (FAILURES.includes(action) || action === "stop") life.endedAt = Math.max(life.endedAt, at);
  if (FAILURES.includes(action) && !isCompletion(event)) life.hasFailed = true;
};

const addRecord = (life: Life, { state, since, createdAt, version }: TaskRecord): void => {
  Object.assign(life, { createdAt, version });
  const isUp = state === "running" || state === "unhealthy";
  if (isUp && life.startedAt === 0) life.startedAt = since;
  if ((state === "failed" || state === "stopped" || state === "completed") && life.endedAt === 0) life.endedAt = since;
  if (state === "failed") life.hasFailed = true;
};

/** The first known time. */
const beginOf = ({ createdAt, startedAt, endedAt }: Life): number => createdAt || startedAt || endedAt;

/**
 * @param next when the following task took the place of this one
 * @param isRetry the previous task has failed, and is shown as failed until this one starts
 */
const segmentsOf = (
  life: Life,
  next: number,
  isRetry: boolean,
  service: Pick<Service, "isUpdating" | "version">,
): Segment[] => {
  const { image, startedAt, endedAt, hasFailed, version } = life;
  const isNew = service.isUpdating && version === service.version;
  const upTo = endedAt || next;
  const segments: Segment[] = [];
  const add = (from: number, to: number, look: Segment["look"]): void => {
    if (to > from) segments.push({ from, to, look, image });
  };
  if (!isRetry) add(beginOf(life), startedAt || upTo, "starting");
  if (startedAt > 0) add(startedAt, upTo, isNew ? "new" : "running");
  if (hasFailed && endedAt > 0) add(endedAt, next, "failed");
  return segments;
};

/**
 * The segments of a slot between `from` and `now`, oldest first.
 * @param tasks the known tasks of the service by id
 * @param recorded the events of its tasks, and the time before which events are not known (ms)
 */
export const historyOf = (
  service: Pick<Service, "isUpdating" | "version">,
  slot: Pick<TaskRecord, "name" | "slot">,
  tasks: readonly (readonly [id: string, task: TaskRecord])[],
  recorded: { readonly events: readonly EventRecord[]; readonly since: number },
  from: number,
  now: number,
): Segment[] => {
  const lives = new Map<string, Life>();
  const lifeOf = (id: string, image: string): Life => {
    const life = lives.get(id) ?? newLife(id, image);
    lives.set(id, life);
    return life;
  };
  for (const event of recorded.events.filter(({ name }) => name === slot.name).sort((a, b) => a.at - b.at))
    addEvent(lifeOf(event.id, event.image), event);
  for (const [id, task] of tasks) if (task.slot === slot.slot) addRecord(lifeOf(id, task.image), task);
  const ordered = [...lives.values()].sort((a, b) => beginOf(a) - beginOf(b));
  // The page has only the latest events, which a large service can fill. A task that ended without a known start ran before.
  for (const [i, life] of ordered.entries()) {
    const isForgotten = life.createdAt === 0 ? i === 0 : life.createdAt < Math.max(from, recorded.since);
    if (isForgotten && life.startedAt === 0 && life.endedAt > 0) life.startedAt = life.createdAt || from;
  }
  return ordered.flatMap((life, i) => {
    const following = ordered[i + 1];
    const next = following?.startedAt || (life.hasFailed ? now : following?.createdAt || now);
    return segmentsOf(life, next, ordered[i - 1]?.hasFailed ?? false, service)
      .filter((segment) => segment.to > from)
      .map((segment) => ({ ...segment, from: Math.max(from, segment.from) }));
  });
};
