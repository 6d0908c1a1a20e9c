import { isSameName } from "#base/text/same-name.ts";
import type { Cluster, Service, Task } from "#diagnosis/records/cluster.ts";
import { isWithoutNode, type Slot } from "#diagnosis/records/slots.ts";
import { count, duration, shortImage, taskName } from "#diagnosis/records/text.ts";
import { commandLine } from "../command-line.ts";
import { declareKind, type Fault, groupsOf, type Kind, merged } from "../kind.ts";
import { OBSTACLE, obstacleOf, placementCaution, placementRemedy } from "../placement.ts";
import { dataLost, dataLostEarlier, volumeMissing } from "./lost-volumes.ts";
import { nodeDown } from "./nodes.ts";

const MIB = 1 << 20;

/** Twice a memory limit, as the value of a flag. */
export const doubled = (bytes: number): string => `${Math.ceil((2 * bytes) / MIB)}m`;

const FAILURE = { error: "non-zero exit (3)", errorCode: "exited", failures: 7, failingMs: 90_000, retryMs: 38_000 };

export const failureOf = ({ task, error, cause }: Slot, now: number): typeof FAILURE => ({
  error,
  errorCode: cause.errorCode,
  failures: task.failures,
  failingMs: task.failingSince > 0 ? now - task.failingSince : 0,
  retryMs: Math.max(0, task.startAfter - now),
});

/** "non-zero exit (3), 7 times in 24 min, next try in 38 s" */
export const failureText = ({ error, failures, failingMs, retryMs }: typeof FAILURE): string => {
  const period = failingMs > 0 ? ` in ${duration(failingMs)}` : "";
  const times = failures > 1 ? [`${failures} times${period}`] : [];
  const next = retryMs > 0 ? [`next try in ${duration(retryMs)}`] : [];
  // Some errors end with a sentence that says what to do.
  const separator = error.includes(". ") ? ". " : ", ";
  return [error.replace(/\.$/, ""), [...times, ...next].join(", ")].filter(Boolean).join(separator);
};

/** The reason why a task waits can change, and with it the time of its state. */
const failsSince = (failed: Task): number => {
  // The text of a repeated failure already says since when.
  if (failed.task.failures > 1) return 0;
  return isWithoutNode(failed) ? failed.task.createdAt : failed.task.since;
};

const ofService = <A>({ id, name, running }: Service, since: number, args: A): Fault<{ service: string } & A> => ({
  args: { service: name, ...args },
  since,
  about: ["services", name],
  concerns: [id],
  breaks: running === 0 ? [id] : [],
});

const updateKey = ({ id }: Service): string => `update of ${id}`;

/** A rollback would run the previous version of a migration, perhaps on data that the new one has changed. */
const runsOnce = ({ services }: Cluster, { name, runsOnce }: Service): boolean =>
  runsOnce === true || services.some(({ waits }) => waits?.completions.some((other) => isSameName(other, name)));

const canRollBack = (cluster: Cluster, service: Service): boolean =>
  service.isUpdating &&
  !service.update?.isRollback &&
  !service.update?.isRotation &&
  !service.waits &&
  !service.rollbackRefusal &&
  !runsOnce(cluster, service);

export const noRollbackText = (refusal: string): string => `A rollback would be refused: ${refusal}`;

const runAgain = (service: string): string => commandLine`tsctl service update --force ${service}`;

const withRunAgain = (text: string, shouldRunAgain: boolean): string =>
  shouldRunAgain ? `${text.replace(/\.$/, "")}. Remove the cause, then deploy again or force an update` : text;

/** One fault for all services that fail for the same reason, such as a node that is missing. */
const byReason = <A extends { service: string; error: string; failures?: number }>(faults: Fault<A>[]): Fault<A>[] =>
  groupsOf(faults, ({ service, error, failures }) => `${failures} ${error || service}`).map((same) =>
    merged(same, { ...same[0]!.args, others: same.length - 1 }),
  );

const othersText = (others: number): string =>
  others === 0 ? "" : `, and ${count(others, "other service fails", "other services fail")} for the same reason`;

const updatePaused = declareKind({
  code: "update_paused",
  severity: "wrong",
  example: {
    service: "web",
    isRollback: false as boolean,
    error: "1 of 3 tasks failed",
    others: 0,
    shouldRunAgain: false as boolean,
    resumes: false as boolean,
    rollbackRefusal: "",
    isScaledToZero: false as boolean,
  },
  title: ({ service, isRollback, others }) =>
    `The ${isRollback ? "rollback" : "update"} of ${service} is paused${othersText(others)}`,
  text({ error, shouldRunAgain, resumes, rollbackRefusal }) {
    const cause = error.replace(/\.$/, "");
    const noRollback = rollbackRefusal && `. ${noRollbackText(rollbackRefusal)}`;
    if (resumes) return `${cause}. It continues by itself when that obstacle is gone${noRollback}`;
    if (noRollback && !shouldRunAgain) return `${cause}${noRollback}`;
    return withRunAgain(error, shouldRunAgain);
  },
  remedy({ service, isRollback, shouldRunAgain, resumes, rollbackRefusal, isScaledToZero }) {
    // Nothing has failed, so another attempt would not help.
    if (resumes && (shouldRunAgain || isRollback)) return commandLine`tsctl service ps ${service}`;
    if (shouldRunAgain) return isScaledToZero ? commandLine`tsctl service scale ${service}=1` : runAgain(service);
    if (rollbackRefusal) return commandLine`tsctl service ps --no-trunc ${service}`;
    return commandLine`tsctl service ${isRollback ? "update" : "rollback"} ${service}`;
  },
  find: (cluster) =>
    cluster.services.flatMap((service) => {
      if (!service.update?.isPaused || service.update.isRotation) return [];
      const { endedAt, isRollback, message } = service.update;
      const shouldRunAgain = runsOnce(cluster, service);
      const fault = ofService(service, endedAt, {
        isRollback,
        resumes: service.update.resumes ?? false,
        rollbackRefusal: service.rollbackRefusal ?? "",
        error: message,
        others: 0,
        shouldRunAgain,
        isScaledToZero: service.desired === 0,
      });
      return { ...fault, breaks: [...fault.breaks!, updateKey(service)] };
    }),
  join: byReason,
});

const TASKS = { service: "web", task: "web.1", tasks: 1, others: 0, ...FAILURE, memoryLimit: 0, canRollBack: false };

const failedTasks = <A>(
  cluster: Cluster,
  isMeant: (task: Task) => boolean,
  moreArgs: (task: Task) => A,
): Fault<typeof TASKS & A>[] =>
  cluster.services.flatMap((service) =>
    service.tasks.flatMap((slot) => {
      if (slot.look !== "failed" || !isMeant(slot)) return [];
      const settings = { memoryLimit: service.memoryLimit, canRollBack: canRollBack(cluster, service) };
      const args = {
        task: slot.task.name,
        tasks: 1,
        others: 0,
        ...failureOf(slot, cluster.now),
        ...settings,
        ...moreArgs(slot),
      };
      const needs = [slot.formerNode, updateKey(service)];
      return { ...ofService(service, failsSince(slot), args), concerns: [service.id, slot.id], needs };
    }),
  );

const tasksTitle = ({ service, task, tasks, others }: typeof TASKS, one: string, many: string): string =>
  `${tasks === 1 ? `${taskName(task)} ${one}` : `${tasks} tasks of ${service} ${many}`}${othersText(others)}`;

const byService = <A extends typeof TASKS>(faults: Fault<A>[]): Fault<A>[] =>
  byReason(
    groupsOf(faults, ({ service }) => service).map((same) => merged(same, { ...same[0]!.args, tasks: same.length })),
  );

/** Nothing will start the failed task again. A forced update of a service that waits could skip its migration. */
const isGivenUp =
  ({ records }: Cluster) =>
  ({ service }: Task) => {
    const { hasFailed = false, waits } = records.service.get(service) ?? {};
    return { shouldRunAgain: hasFailed && waits === undefined };
  };

export const taskFailing = declareKind({
  code: "task_failing",
  severity: "wrong",
  example: { ...TASKS, shouldRunAgain: false as boolean },
  explainedBy: [updatePaused],
  title: (args) => tasksTitle(args, "fails", "fail"),
  text: (args) =>
    args.shouldRunAgain ? `${failureText(args)}. To run it again: ${runAgain(args.service)}` : failureText(args),
  remedy({ service, errorCode, memoryLimit, canRollBack }) {
    if (canRollBack) return commandLine`tsctl service rollback ${service}`;
    if (memoryLimit > 0 && errorCode === "out_of_memory")
      return commandLine`tsctl service update --limit-memory ${doubled(memoryLimit)} ${service}`;
    return commandLine`tsctl service logs --tail 50 ${service}`;
  },
  find: (cluster) => failedTasks(cluster, (slot) => !isWithoutNode(slot) && !slot.cause.isRejected, isGivenUp(cluster)),
  join: byService,
});

/** Without a container there is no log to look at. */
const listTasks = ({ service, canRollBack }: { service: string; canRollBack: boolean }): string =>
  canRollBack ? commandLine`tsctl service rollback ${service}` : commandLine`tsctl service ps --no-trunc ${service}`;

const taskRejected = declareKind({
  ...taskFailing,
  code: "task_rejected",
  example: { ...taskFailing.example, error: "no such image: web:43" },
  remedy: listTasks,
  find: (cluster) => failedTasks(cluster, (slot) => !isWithoutNode(slot) && slot.cause.isRejected, isGivenUp(cluster)),
});

const taskPending = declareKind({
  code: "task_pending",
  severity: "wrong",
  example: {
    ...TASKS,
    ...OBSTACLE,
    error: "no suitable node (insufficient resources on 3 nodes)",
    failures: 0,
    retryMs: 0,
    waitsForVolume: false as boolean,
  },
  explainedBy: [nodeDown, updatePaused],
  title(args) {
    if (args.waitsForVolume) return tasksTitle(args, "waits for its volume", "wait for their volumes");
    if (args.filter === "secret") return tasksTitle(args, "lacks a secret", "lack a secret");
    return tasksTitle(args, "finds no node", "find no node");
  },
  text: (args) => `${failureText(args)}${args.canRollBack ? "" : placementCaution(args)}`,
  // The former version would not find a drained or lost node either, and it is the one that lacks the secret.
  remedy: (args) =>
    args.canRollBack && !["available", "secret"].includes(args.filter)
      ? commandLine`tsctl service rollback ${args.service}`
      : placementRemedy(args),
  find: (cluster) =>
    failedTasks(cluster, isWithoutNode, (slot) => ({
      ...obstacleOf(cluster, slot),
      waitsForVolume: slot.task.isFenced === true,
      // Work on a volume holds the tasks of any version back.
      ...(slot.task.isFenced && { canRollBack: false }),
    })),
  join: byService,
});

const serviceStuck = declareKind({
  code: "service_stuck",
  severity: "wrong",
  example: {
    service: "web",
    error: "waits for migrate, which has failed",
    others: 0,
    canRollBack: false as boolean,
    awaitsDependency: true as boolean,
  },
  explainedBy: [updatePaused],
  title: ({ service, others }) => `${service} does not run as wanted${othersText(others)}`,
  text: ({ error, awaitsDependency }) =>
    awaitsDependency ? `${error}. Remove the cause and deploy again, or roll the stack back` : error,
  remedy: listTasks,
  find: (cluster) =>
    cluster.services.flatMap((service) => {
      if (!service.hasFailed || service.tasks.some(({ look }) => look === "failed")) return [];
      const awaitsDependency = service.waits !== undefined && service.stack !== "";
      const args = { error: service.error, others: 0, canRollBack: canRollBack(cluster, service), awaitsDependency };
      return { ...ofService(service, service.update?.startedAt ?? 0, args), needs: [updateKey(service)] };
    }),
  join: byReason,
});

/** A standalone container may end with an error, unless its node has to restart it. */
const isFailingContainer = ({ service, look, task }: Task): boolean =>
  service === "" && look === "failed" && (task.failures > 0 || task.state === "unhealthy");

const containerFailing = declareKind({
  code: "container_failing",
  severity: "wrong",
  example: { container: "cache", ...FAILURE },
  title: ({ container }) => `${container} fails`,
  text: failureText,
  remedy: ({ container }) => commandLine`tsctl logs --tail 50 ${container}`,
  // The state of a container is only known while its node is ready.
  find: ({ nodes, now }) =>
    nodes.flatMap(({ name, tasks, isReady }) =>
      (isReady ? tasks.filter(isFailingContainer) : []).map((slot) => {
        const args = { container: slot.task.name, ...failureOf(slot, now) };
        return {
          args,
          since: failsSince(slot),
          about: ["nodes", name],
          concerns: [slot.id],
          breaks: [slot.id],
          seenBy: slot.task.node,
        };
      }),
    ),
});

const startingTasks = ({ tasks }: Service): Task[] => tasks.filter(({ look }) => look === "starting");

/** What the service waits for, or else the task that has been starting longest. */
const waitOf = (service: Service): { reason: string } => {
  const [first] = startingTasks(service).sort((a, b) => a.task.createdAt - b.task.createdAt);
  const ofTask = first?.task.wait ? `${taskName(first.task.name)}: ${first.task.wait.text}` : "";
  return { reason: service.waits ? `It ${service.reasons[0]}` : ofTask || (service.reasons[0] ?? "") };
};

const withReason = (text: string, reason: string): string => (reason === "" ? text : `${text}. ${reason}`);

const WAIT = { reason: "web.3: the health check fails: connection refused" };
const UPDATE = {
  service: "web",
  isRollback: false,
  from: "web:41",
  to: "web:42",
  updated: 2,
  desired: 3,
  starting: 1,
  ...WAIT,
};

const serviceUpdating = declareKind({
  code: "service_updating",
  severity: "change",
  example: UPDATE,
  title({ service, isRollback, from, to }) {
    if (isRollback) return `${service} is rolled back`;
    return `${service} ${from === to ? "gets new settings" : `goes from ${shortImage(from)} to ${shortImage(to)}`}`;
  },
  text({ isRollback, updated, desired, starting, reason }) {
    const state = `${updated === 1 ? "is" : "are"} ${isRollback ? "restored" : "new"}`;
    return withReason(
      `${updated} of ${count(desired, "task")} ${state}, ${count(starting, "starts", "start")}`,
      reason,
    );
  },
  remedy: ({ service }) => commandLine`tsctl service wait ${service}`,
  find: ({ services }) =>
    services.flatMap((service) => {
      const { status, update, updated, desired } = service;
      if (status === "ok" || update?.endedAt !== 0 || update.isPaused) return [];
      const { startedAt, isRollback, from, to } = update;
      const starting = startingTasks(service).length;
      return ofService(service, startedAt, { isRollback, from, to, updated, desired, starting, ...waitOf(service) });
    }),
});

const serviceStarting = declareKind({
  code: "service_starting",
  severity: "change",
  example: { service: "web", running: 1, completed: 0, desired: 3, ...WAIT },
  title: ({ service }) => `${service} starts`,
  text: ({ running, completed, desired, reason }) =>
    withReason(`${running} of ${count(desired, "task")} run${completed > 0 ? `, ${completed} completed` : ""}`, reason),
  remedy: ({ service }) => commandLine`tsctl service wait ${service}`,
  find: ({ services }) =>
    services.flatMap((service) => {
      const { status, isUpdating, createdAt, running, completed, desired } = service;
      if (status !== "change" || isUpdating) return [];
      const times = startingTasks(service).map(({ task }) => task.createdAt);
      return ofService(service, times.length === 0 ? createdAt : Math.min(...times), {
        running,
        completed,
        desired,
        ...waitOf(service),
      });
    }),
});

/** The reasons why a service or standalone container may not run. */
export const SERVICE_KINDS: readonly Kind[] = [
  updatePaused,
  taskPending,
  taskRejected,
  taskFailing,
  serviceStuck,
  serviceUpdating,
  serviceStarting,
  containerFailing,
  dataLost,
  dataLostEarlier,
  volumeMissing,
];
