// The slots of services. A slot is a place for one task; when a task ends, another one takes its slot.
import type { ServiceRecord, TaskRecord } from "./records.ts";

/** How a slot is drawn. Only during an update, versions are told apart. `unknown`: its node is down. */
export type Look = "running" | "new" | "old" | "starting" | "failed" | "completed" | "unknown";

export type Slot = {
  /** Of the newest task. */
  readonly id: string;
  readonly task: TaskRecord;
  readonly look: Look;
  /** Why it fails. Empty if it does not. */
  readonly error: string;
  /** The task that has this error. */
  readonly cause: TaskRecord;
  /** Id of the node that the slot's previous task was on, if it had the same settings. Otherwise empty. */
  readonly formerNode: string;
};

/** After a failure, a task has to run for this long before its slot is shown as running. */
const PROVEN_MS = 30_000;

/** Work on a volume usually keeps its tasks down for less than this. */
const USUAL_HOLD_MS = 60_000;

/** No node can run it, so it has not failed itself. */
export const isWithoutNode = ({ task, look }: Slot): boolean => look === "failed" && task.node === "";

const isUp = ({ state }: TaskRecord): boolean => state === "running" || state === "completed";

/** The newest task in a slot, or the one that it replaces if only that one has an error. */
const causeOf = (task: TaskRecord, others: readonly TaskRecord[]): TaskRecord => {
  if (task.error !== "") return task;
  // The slot of a job has a completed task for each former run. These were not restarted.
  const ends = task.failures > 0 ? ["failed", "completed"] : ["failed"];
  // A task inherits the count of failures also if it replaces one that was moved, or has lost its node.
  const [former] = others.filter(({ version }) => version === task.version).sort((a, b) => b.createdAt - a.createdAt);
  return former?.error && ends.includes(former.state) && !former.endedWithNode ? former : task;
};

const lookOf = (
  task: TaskRecord,
  error: string,
  service: Pick<ServiceRecord, "version" | "update"> | undefined,
  now: number,
): Look => {
  const isFlapping = task.failures > 0 && error !== "" && (!isUp(task) || now - task.since < PROVEN_MS);
  if (task.state === "failed" || task.state === "unhealthy" || isFlapping) return "failed";
  if (task.isFenced && now - task.createdAt < USUAL_HOLD_MS) return "starting";
  if (!isUp(task)) return task.state === "waiting" && error !== "" ? "failed" : "starting";
  if (task.state === "completed") return "completed";
  if (service?.update?.endedAt !== 0) return "running";
  if (task.version === service.version) return "new";
  // Most of these tasks have the restored settings already, under an older version.
  return service.update.isRollback ? "running" : "old";
};

/**
 * The slots that a service should have, in no particular order.
 * @param service undefined for standalone containers, which are never replaced
 * @param tasks all known tasks of the service by id, including former ones
 */
export const slotsOf = (
  service: Pick<ServiceRecord, "version" | "update"> | undefined,
  tasks: readonly (readonly [id: string, task: TaskRecord])[],
  now: number,
): Slot[] => {
  const bySlot = Map.groupBy(tasks, ([id, { slot }]) => (service === undefined ? id : slot));
  return [...bySlot.values()].flatMap((all) => {
    const [newest] = all.filter(([, { isWanted }]) => isWanted).sort(([, a], [, b]) => b.createdAt - a.createdAt);
    if (newest === undefined) return [];
    const [id, task] = newest;
    const others = all.map(([, other]) => other).filter((other) => other !== task);
    const cause = causeOf(task, others);
    const [former] = others.sort((a, b) => b.createdAt - a.createdAt);
    const formerNode = former?.version === task.version ? former.node : "";
    const look = lookOf(task, cause.error, service, now);
    return [{ id, task, look, error: look === "failed" ? cause.error : "", cause, formerNode }];
  });
};
