// What waits, is skipped or is killed, although no task has failed.
import type { Cluster, Task } from "#diagnosis/records/cluster.ts";
import type { TaskRecord } from "#diagnosis/records/records.ts";
import { count, taskName } from "#diagnosis/records/text.ts";
import { commandLine } from "../command-line.ts";
import { declareKind, type Fault, groupsOf, type Kind, merged } from "../kind.ts";
import { nodeDown } from "./nodes.ts";
import { doubled } from "./services.ts";

/** Shorter waits are normal. */
export const PATIENCE_MS = 60_000;
/** After this time without another kill, a task has probably got over it. */
const RECENT_KILL_MS = 3_600_000;

/** `service` is empty for a standalone container. */
const TASKS = { service: "web", task: "web.1", tasks: 1 };

const ofTask = <A>(
  { records }: Cluster,
  id: string,
  task: TaskRecord,
  since: number,
  args: A,
): Fault<typeof TASKS & A> => {
  const service = records.service.get(task.service)?.name ?? "";
  return {
    args: { service, task: task.name, tasks: 1, ...args },
    since,
    about: service === "" ? ["nodes"] : ["services", service],
    concerns: [task.service || id, id],
    needs: [task.node],
  };
};

const byService = <A extends typeof TASKS>(faults: Fault<A>[]): Fault<A>[] =>
  groupsOf(faults, ({ service, task }) => service || `task ${task}`).map((same) =>
    merged(same, { ...same[0]!.args, tasks: same.length }),
  );

const subject = ({ service, task, tasks }: typeof TASKS): string =>
  tasks === 1 || service === "" ? taskName(task) : `${tasks} tasks of ${service}`;

const logsOf = ({ task }: typeof TASKS): string => commandLine`tsctl logs --tail 50 ${task}`;

/** Slots that have failed have findings of their own. */
const working = ({ tasks }: Cluster): Task[] => tasks.filter(({ look }) => look !== "failed" && look !== "unknown");

const taskStuck = declareKind({
  code: "task_stuck",
  severity: "wrong",
  example: { ...TASKS, reason: "pulling web:42 from registry.example.com: 12.0 MB of 200.0 MB" },
  explainedBy: [nodeDown],
  title: (args) => `The start of ${subject(args)} makes no progress`,
  text: ({ reason }) => reason,
  remedy: ({ task }) => commandLine`tsctl describe task ${task}`,
  find: (cluster) =>
    working(cluster).flatMap(({ id, task }) => {
      const { wait } = task;
      if (wait === undefined || wait.isBounded || cluster.now - wait.since < PATIENCE_MS) return [];
      return ofTask(cluster, id, task, wait.since, { reason: wait.text });
    }),
  join: byService,
});

const taskSlow = declareKind({
  ...taskStuck,
  code: "task_slow",
  severity: "advice",
  example: { ...TASKS, reason: "the health check fails: connection refused" },
  title: (args) => `The start of ${subject(args)} takes long`,
  find: (cluster) =>
    working(cluster).flatMap(({ id, task }) => {
      const { wait } = task;
      if (!wait?.isBounded || !wait.busySince || cluster.now - wait.busySince < PATIENCE_MS) return [];
      return ofTask(cluster, id, task, wait.busySince, { reason: wait.text });
    }),
});

const taskNotStopping = declareKind({
  code: "task_not_stopping",
  severity: "wrong",
  example: { ...TASKS, node: "node2", error: "process 4711 has not ended 10 s after SIGKILL" },
  explainedBy: [nodeDown],
  title: (args) => `${args.node} has not stopped ${subject(args)}`,
  text: ({ error }) => error || "Its grace period is over, but its node has not reported its end",
  remedy: ({ node }) => commandLine`tsctl describe node ${node}`,
  find: (cluster) =>
    [...cluster.records.task].flatMap(([id, task]) => {
      if (task.stopsBy === undefined || cluster.now - task.stopsBy < PATIENCE_MS) return [];
      const node = cluster.nodes.find((each) => each.id === task.node);
      return node?.isReady ? ofTask(cluster, id, task, task.stopsBy, { node: node.ref, error: task.error }) : [];
    }),
  join: byService,
});

const checkFailing = declareKind({
  code: "health_check_failing",
  severity: "wrong",
  example: { ...TASKS, output: "connection refused" },
  title: (args) => `The health check of ${subject(args)} fails, but has retries left`,
  text: ({ output }) => output,
  remedy: logsOf,
  find: (cluster) =>
    working(cluster).flatMap(({ id, task }) => {
      const { failingCheck: check, state } = task;
      if (check === undefined || state !== "running" || cluster.now - check.since < PATIENCE_MS) return [];
      return ofTask(cluster, id, task, check.since, { output: check.output });
    }),
  join: byService,
});

const oomKills = (cluster: Cluster, isRecent: boolean) =>
  working(cluster).flatMap(({ id, task }) => {
    const { count: kills = 0, lastAt = 0, memoryLimit = 0 } = task.oomKills ?? {};
    if (kills === 0 || cluster.now - lastAt < RECENT_KILL_MS !== isRecent) return [];
    return ofTask(cluster, id, task, lastAt, { kills, memoryLimit });
  });

const processKilled = declareKind({
  code: "process_killed",
  severity: "wrong",
  example: { ...TASKS, kills: 2, memoryLimit: 64 << 20 },
  title: (args) => `${subject(args)} ran out of memory`,
  text: ({ task, kills }) =>
    `The kernel has killed ${count(kills, "process", "processes")} in ${taskName(task)}, but not its first one`,
  remedy({ service, task, memoryLimit }) {
    if (memoryLimit === 0) return "tsctl stats";
    if (service === "") return commandLine`tsctl update --memory ${doubled(memoryLimit)} ${task}`;
    return commandLine`tsctl service update --limit-memory ${doubled(memoryLimit)} ${service}`;
  },
  find: (cluster) => oomKills(cluster, true),
  join: byService,
});

const processKilledEarlier = declareKind({
  ...processKilled,
  code: "process_killed_earlier",
  severity: "advice",
  find: (cluster) => oomKills(cluster, false),
});

const filesNotReplaced = declareKind({
  code: "files_not_replaced",
  severity: "wrong",
  example: { ...TASKS, error: "ENOSPC: no space left on device, write" },
  title: (args) => `${subject(args)} did not get a new secret or config`,
  text: ({ error }) => `The node keeps trying to write it: ${error}`,
  remedy: ({ service }) => commandLine`tsctl service ps --no-trunc ${service}`,
  find: (cluster) =>
    working(cluster).flatMap(({ id, task }) => {
      const { staleFiles } = task;
      return staleFiles ? ofTask(cluster, id, task, staleFiles.since, { error: staleFiles.error }) : [];
    }),
  join: byService,
});

const runSkipped = declareKind({
  code: "run_skipped",
  severity: "wrong",
  example: { service: "backup", runs: 2, reason: "the previous run had not ended", reasonCode: "run_active" },
  title: ({ service, runs }) => `${service} has skipped ${count(runs, "scheduled run")}`,
  text: ({ reason }) => reason,
  // Forcing a run would stop the one in progress.
  remedy: ({ service, reasonCode }) =>
    reasonCode === "run_waited"
      ? commandLine`tsctl describe service ${service}`
      : commandLine`tsctl service ps ${service}`,
  find: ({ services }) =>
    services.flatMap(({ id, name, skipped }) => {
      if (skipped === undefined) return [];
      const args = { service: name, runs: skipped.count, reason: skipped.reason, reasonCode: skipped.code };
      return { args, since: skipped.since, about: ["services", name], concerns: [id] };
    }),
});

const runReplaced = declareKind({
  code: "run_replaced",
  severity: "advice",
  example: { service: "backup", runs: 2 },
  title: ({ service, runs }) => `${service} has not finished ${count(runs, "scheduled run")}`,
  text: () => "With --schedule-overlap replace, a run is stopped when the next one is due",
  remedy: ({ service }) => commandLine`tsctl service logs --tail 50 ${service}`,
  find: ({ services }) =>
    services.flatMap(({ id, name, replaced }) => {
      if (replaced === undefined) return [];
      const args = { service: name, runs: replaced.count };
      return { args, since: replaced.since, about: ["services", name], concerns: [id] };
    }),
});

export const WAIT_KINDS: readonly Kind[] = [
  taskNotStopping,
  taskStuck,
  checkFailing,
  processKilled,
  runSkipped,
  processKilledEarlier,
  filesNotReplaced,
  taskSlow,
  runReplaced,
];
