import { isSameName } from "#base/text/same-name.ts";
import type { ServiceView } from "#proto/gen/control.ts";
import { HealthState, type Task, TaskState, UpdateState } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import { statusTime } from "#proto/model/status-time.ts";
import { isJob } from "#specs/policies.ts";
import type { Cause, Condition, Description } from "#tsctl/describe/description.ts";
import { stable } from "#tsctl/describe/stable.ts";
import { modeText } from "#tsctl/output/services.ts";
import { servicePorts } from "#tsctl/service/ports.ts";
import { nextRunText } from "#tsctl/service/runs.ts";
import { describeUpdate, pausedText } from "#tsctl/service/update-status.ts";

const stateOf = (task: Task): TaskState => task.status?.state ?? TaskState.TASK_NEW;
const isWanted = (task: Task): boolean => task.desiredState <= TaskState.TASK_RUNNING;
const runs = (task: Task): boolean => stateOf(task) === TaskState.TASK_RUNNING;

/**
 * Why replicas of a service don't run. If it waits for another service, also why that one does not run, and so on.
 * @param services all services
 */
export const causesOf = (
  { service, rollout }: ServiceView,
  services: readonly ServiceView[],
  known: ReadonlySet<string> = new Set(),
): Cause[] => {
  const id = service?.id ?? "";
  if (known.has(id)) return [];
  const seen = new Set([...known, id]);
  const awaited = service?.waitsFor ? (service.spec?.dependsOn ?? []) : [];
  const inner = awaited.flatMap((dependency) => {
    const other = services.find((view) => isSameName(specName(view.service?.spec), dependency.service));
    const causes = other === undefined ? [] : causesOf(other, services, seen);
    return causes.length === 0 ? [] : [{ text: `${dependency.service} does not run`, causes }];
  });
  return (rollout?.reasons ?? []).map(({ error, slots }) => ({
    text: `${slots} of ${rollout!.desired} ${rollout!.desired === 1 ? "task" : "tasks"}: ${error.replace(/^task: /, "")}`,
    causes: inner,
  }));
};

/** The command that shows or removes the reason why tasks don't run. */
const remedyFor = ({ service }: ServiceView, tasks: readonly Task[]): string => {
  const name = specName(service?.spec);
  if (service && pausedText(service) === "update paused") return `tsctl service rollback ${name}`;
  const [dependency] = service?.waitsFor ? (service.spec?.dependsOn ?? []) : [];
  if (dependency !== undefined) return `tsctl describe service ${dependency.service}`;
  const hasFailed = tasks.some((task) => stateOf(task) === TaskState.TASK_FAILED);
  const isWaiting = tasks.some((task) => isWanted(task) && task.nodeId === "" && task.status?.error);
  if (isWaiting) return "tsctl node ls";
  return hasFailed ? `tsctl service logs --tail 50 ${name}` : `tsctl service ps --no-trunc ${name}`;
};

/** `now`: ms since the epoch */
const running = (view: ServiceView, tasks: readonly Task[], now: number): Condition => {
  const { service, rollout } = view;
  // Between the runs of a job with a schedule there is nothing to run.
  if (service?.runs && service.runs.startedAt === 0)
    return { name: "completed", holds: true, text: `first run ${nextRunText(service, now)}` };
  const desired = rollout?.desired ?? view.desired;
  const done = isJob(service?.spec) ? (rollout?.completed ?? 0) : view.running + (rollout?.completed ?? 0);
  const holds = done >= desired;
  // All replicas run since the last one has started. Some don't run since the first of them has stopped or was created.
  const times = tasks.filter((task) => isWanted(task) && runs(task) === holds).map(statusTime);
  const since = holds ? Math.max(...times) : Math.min(...times);
  return {
    name: isJob(service?.spec) ? "completed" : "running",
    holds,
    since: times.length === 0 ? undefined : since,
    text: `${done} of ${desired} ${desired === 1 ? "task" : "tasks"}`,
    remedy: remedyFor(view, tasks),
  };
};

const healthy = (tasks: readonly Task[], name: string): Condition[] => {
  const checked = tasks.filter((task) => isWanted(task) && runs(task) && task.status?.health !== undefined);
  if (checked.length === 0) return [];
  const unhealthy = checked.filter(({ status }) => status?.health?.state === HealthState.HEALTH_UNHEALTHY);
  const text = unhealthy.length === 0 ? "" : unhealthy.map((task) => task.name).join(", ");
  return [{ name: "healthy", holds: unhealthy.length === 0, text, remedy: `tsctl service logs --tail 50 ${name}` }];
};

const updated = ({ service }: ServiceView, now: number): Condition[] => {
  const text = service && describeUpdate(service, now);
  if (service === undefined || text === undefined) return [];
  const { state, startedAt, completedAt } = service.updateStatus!;
  const isOver = state === UpdateState.UPDATE_COMPLETED || state === UpdateState.UPDATE_ROLLBACK_COMPLETED;
  const name = specName(service.spec);
  const remedy =
    pausedText(service) === "update paused" ? `tsctl service rollback ${name}` : `tsctl service wait ${name}`;
  return [{ name: "updated", holds: isOver, since: completedAt || startedAt, text, remedy }];
};

/**
 * @param tasks all tasks of the service
 * @param services all services, or only this one if it waits for no other
 */
export const describeService = (
  view: ServiceView,
  tasks: readonly Task[],
  services: readonly ServiceView[],
  now: number,
): Description => {
  const { id = "", spec, ports = [] } = view.service ?? {};
  const name = specName(spec);
  return {
    fields: [
      ["Service", `${name} (${id})`],
      ["Image", spec?.task?.container?.image],
      ["Mode", modeText(spec?.serviceMode)],
      ["Ports", servicePorts(ports)],
    ],
    conditions: [running(view, tasks, now), ...stable(tasks, now), ...healthy(tasks, name), ...updated(view, now)],
    causes: causesOf(view, services),
    next: `tsctl service logs --tail 50 ${name}`,
  };
};
