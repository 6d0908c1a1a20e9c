import { isSameName } from "#base/text/same-name.ts";
import type { Finding } from "#diagnosis/findings/findings.ts";
import { ROUTE_KINDS } from "#diagnosis/findings/kinds/routes.ts";
import { count } from "#diagnosis/records/text.ts";
import { RolloutPhase, type ServiceView } from "#proto/gen/control.ts";
import { type Task, TaskState } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import { isInProgress, isJob, isPaused, replicaCounts, shownStatusOf } from "#proto/model/service.ts";
import { isUnhealthy, isWanted, observed, statusTime } from "#proto/model/task.ts";
import { withoutTaskPrefix } from "#proto/model/task-error.ts";
import { type Condition, type Description, isAnyWrong } from "#tsctl/describe/description.ts";
import { policyFields } from "#tsctl/describe/policy.ts";
import { reasonLines } from "#tsctl/describe/reasons.ts";
import { modeText } from "#tsctl/output/services.ts";
import { servicePorts } from "#tsctl/service/ports.ts";
import { nextRunText } from "#tsctl/service/runs.ts";
import { describeAutoscaling, describeCanary } from "#tsctl/service/traffic-text.ts";
import { describeUpdate } from "#tsctl/service/update-status.ts";

const runs = (task: Task): boolean => observed(task) === TaskState.TASK_RUNNING;

/** The service, those that it waits for, those that they wait for, and so on. */
export const withAwaited = (view: ServiceView, all: readonly ServiceView[]): ServiceView[] => {
  const chain = new Set([view]);
  for (const { service } of chain)
    for (const dependency of service?.waitsFor ? (service.spec?.dependsOn ?? []) : [])
      for (const other of all) if (isSameName(specName(other.service?.spec), dependency.service)) chain.add(other);
  return [...chain];
};

/** A finding names one error, but the tasks of a service can have several. */
const otherReasons = ({ service, rollout }: ServiceView, findings: readonly Finding[]): string[] =>
  (rollout?.reasons ?? []).flatMap(({ error, slots }) => {
    const [name, reason] = [specName(service?.spec), withoutTaskPrefix(error)];
    if (findings.some(({ args }) => args.service === name && args.error === reason)) return [];
    return `${slots} of ${count(rollout!.desired, "task")} of ${name}: ${reason}`;
  });

/** `now`: ms since the epoch */
const running = (view: ServiceView, tasks: readonly Task[], now: number): Condition => {
  const { service } = view;
  // Between the runs of a job with a schedule there is nothing to run.
  if (service?.runs && service.runs.startedAt === 0)
    return { name: "completed", holds: true, text: `first run ${nextRunText(service, now)}` };
  const { running, completed, total } = replicaCounts(view);
  const done = isJob(service?.spec) ? completed : running + completed;
  const holds = done >= total;
  // All replicas run since the last one has started. Some don't run since the first of them has stopped or was created.
  const times = tasks.filter((task) => isWanted(task) && runs(task) === holds).map(statusTime);
  const since = holds ? Math.max(...times) : Math.min(...times);
  return {
    name: isJob(service?.spec) ? "completed" : "running",
    holds,
    since: times.length === 0 ? undefined : since,
    text: `${done} of ${count(total, "task")}`,
  };
};

/** A task that fails again and again runs part of the time. */
const stable = (service: string, findings: readonly Finding[]): Condition[] =>
  findings
    .filter(({ args }) => args.service === service && Number(args.failures) > 0)
    .map(({ title }) => ({ name: "stable", holds: false, text: title }));

const healthy = (tasks: readonly Task[]): Condition[] => {
  const checked = tasks.filter((task) => isWanted(task) && runs(task) && task.status?.health !== undefined);
  if (checked.length === 0) return [];
  const unhealthy = checked.filter(isUnhealthy);
  const text = unhealthy.map((task) => task.name).join(", ");
  return [{ name: "healthy", holds: unhealthy.length === 0, text }];
};

const updated = ({ service }: ServiceView, now: number, isOngoing: boolean): Condition[] => {
  const text = service && describeUpdate(service, now);
  if (service === undefined || text === undefined) return [];
  const { state, startedAt, completedAt } = shownStatusOf(service)!;
  const isOver = !isInProgress(state) && !isPaused(state);
  return [{ name: "updated", holds: isOver, isOngoing, since: completedAt || startedAt, text }];
};

/**
 * @param tasks all tasks of the service
 * @param services this one, and those that it waits for
 */
export const describeService = (
  view: ServiceView,
  tasks: readonly Task[],
  services: readonly ServiceView[],
  findings: readonly Finding[],
  now: number,
): Description => {
  const { id = "", spec, ports = [] } = view.service ?? {};
  const name = specName(spec);
  // Routes have conditions of their own, and no backends while the first task starts.
  const ofTasks = findings.filter(({ code }) => !ROUTE_KINDS.some((kind) => kind.code === code));
  const isOngoing = view.rollout?.phase === RolloutPhase.ROLLOUT_WORKING && !isAnyWrong(ofTasks);
  return {
    fields: [
      ["Service", `${name} (${id})`],
      ["Image", spec?.task?.container?.image],
      ["Mode", modeText(spec?.serviceMode)],
      ["Autoscaling", view.service && describeAutoscaling(view.service, now)],
      ["Canary", view.service && describeCanary(view.service, tasks)],
      ["Ports", servicePorts(ports)],
      ...policyFields(spec?.task),
      ["User namespace", spec?.task?.container?.usernsMode],
    ],
    conditions: [
      { ...running(view, tasks, now), isOngoing },
      ...stable(name, findings),
      ...healthy(tasks),
      ...updated(view, now, isOngoing),
    ],
    findings,
    reasons: reasonLines(tasks),
    notes: services.flatMap((each) => otherReasons(each, findings)),
    next: `tsctl service logs --tail 50 ${name}`,
  };
};
