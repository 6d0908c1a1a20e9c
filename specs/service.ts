import { throwIfInvalid } from "#base/errors.ts";
import type { Policy } from "#proto/gen/policy.ts";
import {
  ContainerSpec,
  EndpointMode,
  type Resources,
  RestartCondition,
  RestartPolicy,
  type Schedule,
  ScheduleOverlap,
  ServiceSpec,
  TaskSpec,
  UpdateConfig,
} from "#proto/gen/types.ts";
import { isJob } from "#proto/model/service.ts";
import { plainConstraint } from "#specs/constraint.ts";
import { checkProtectedPaths } from "#specs/container/system-paths.ts";
import { attachmentDefaults } from "#specs/network/attachments.ts";
import { givenPort, portDefaults } from "#specs/network/ports.ts";
import { RESTART_DEFAULTS, UPDATE_DEFAULTS } from "#specs/policies.ts";
import { withLabelPolicy } from "#specs/policy/labels.ts";
import { routeDefaults } from "#specs/route/defaults.ts";
import { checkAllFields } from "./all-fields.ts";
import { checkBackupPolicies, policiesInUse } from "./backup-policy.ts";
import { Issues } from "./issues.ts";
import { checkName } from "./names.ts";
import { valueAt } from "./settings/spec-path.ts";
import { SETTINGS } from "./settings/table.ts";
import { trafficDefaults } from "./settings/traffic.ts";
import { checkTemplates } from "./templates.ts";

/** Docker's default (swarmkit api/defaults/service.go). */
const STOP_GRACE_MS = 10_000;

/** An update creates as many tasks again, and a list of them has to fit into a response of 64 MiB. */
export const MAX_TASKS_BYTES = 32 << 20;

const updateDefaults = (config = UpdateConfig.fromPartial(UPDATE_DEFAULTS)): UpdateConfig => ({
  ...config,
  monitorMs: config.monitorMs || UPDATE_DEFAULTS.monitorMs,
});

const restartDefaults = (given: RestartPolicy | undefined, preset: RestartCondition): RestartPolicy => ({
  ...(given ?? RestartPolicy.fromPartial(RESTART_DEFAULTS)),
  condition: given?.condition || preset,
});

/** `--schedule ""` removes the schedule. */
const isNoSchedule = ({ cron, timeZone, overlap }: Schedule): boolean =>
  cron === "" && timeZone === "" && overlap === ScheduleOverlap.OVERLAP_SKIP;

const isNoPolicy = ({ allowFrom, allowTo, mode }: Policy): boolean => !allowFrom && !allowTo && !mode;

/** The spec with Docker's defaults, without validating it. */
export const withDefaults = (spec: ServiceSpec): ServiceSpec => {
  const task = spec.task ?? TaskSpec.fromPartial({});
  const container = task.container ?? ContainerSpec.fromPartial({});
  return {
    ...spec,
    endpointMode: spec.endpointMode || EndpointMode.VIP,
    update: updateDefaults(spec.update),
    rollback: updateDefaults(spec.rollback),
    ports: spec.ports.map(givenPort).map(portDefaults),
    routes: spec.routes.map(routeDefaults),
    backups: policiesInUse(spec),
    ...trafficDefaults(spec),
    ...((spec.loadBalancing === "random" || spec.loadBalancing === "") && { loadBalancing: undefined }),
    schedule: spec.schedule && isNoSchedule(spec.schedule) ? undefined : spec.schedule,
    task: {
      ...task,
      ...(task.policy && isNoPolicy(task.policy) && { policy: undefined }),
      ...((task.onUnhealthy === "replace" || task.onUnhealthy === "") && { onUnhealthy: undefined }),
      ...(task.ingressBits === 0 && { ingressBits: undefined }),
      ...(task.egressBits === 0 && { egressBits: undefined }),
      networks: task.networks.map(attachmentDefaults),
      placement: task.placement && {
        ...task.placement,
        constraints: task.placement.constraints.map(plainConstraint),
      },
      restart: restartDefaults(
        task.restart,
        isJob(spec) ? RestartCondition.RESTART_ON_FAILURE : RestartCondition.RESTART_ANY,
      ),
      container: { ...container, stopGraceMs: container.stopGraceMs ?? STOP_GRACE_MS },
    },
  };
};

const checkReservations = (
  issues: Issues,
  limits: Resources | undefined,
  reservations: Resources | undefined,
): void => {
  issues.check(
    (limits?.generic.length ?? 0) === 0,
    "task.limits.generic",
    "generic resources can't be limited",
    "Reserve them instead",
  );
  issues.check(
    (reservations?.pids ?? 0) === 0,
    "task.reservations.pids",
    "processes can't be reserved",
    "Set a limit instead",
  );
};

/** Each task has a copy of its spec, and one with expanded templates, in the log and in the snapshots of all managers. */
const checkSizeOfTasks = (issues: Issues, spec: ServiceSpec, expanded: ContainerSpec): void => {
  const { task, autoscale } = spec;
  const replicas = autoscale?.max ?? spec.replicas;
  if (replicas <= 1) return;
  const expandedBytes = expanded === task!.container ? 0 : ContainerSpec.encode(expanded).finish().length;
  const bytes = TaskSpec.encode(task!).finish().length + expandedBytes;
  const most = Math.floor(MAX_TASKS_BYTES / bytes);
  issues.check(
    replicas <= most,
    autoscale ? "autoscale.max" : "replicas",
    `${replicas} tasks with ${bytes} bytes of settings each are too large for the managers`,
    `Use at most ${most}, or move large values into a config`,
  );
};

/**
 * Validates the spec and returns it with Docker's defaults. Throws TswarmError `invalid` with every issue.
 * @param kind as in Docker, only services have templates. For a standalone container, {{…}} is plain text.
 */
export const checkServiceSpec = (
  given: ServiceSpec | undefined,
  kind: "service" | "container" = "service",
): ServiceSpec => {
  const what = `The ${kind}`;
  const base = given ?? ServiceSpec.fromPartial({});
  checkAllFields(what, base);
  const issues = new Issues();
  const labelled = withLabelPolicy(issues, base);
  if (labelled !== base) checkAllFields(what, labelled);
  const spec = withDefaults(labelled);
  checkName(issues, spec.annotations, kind);
  const templates = new Issues();
  const container = kind === "service" ? checkTemplates(templates, spec) : spec.task!.container!;
  const filledIn = { ...spec, task: { ...spec.task!, container } };
  for (const { field, check } of SETTINGS) {
    const value = valueAt(filledIn, field);
    if (value !== undefined) check?.(issues, field, value, filledIn);
  }
  checkBackupPolicies(issues, spec);
  checkProtectedPaths(issues, "task.container", container);
  checkReservations(issues, spec.task!.limits, spec.task!.reservations);
  if (issues.list.length === 0) checkSizeOfTasks(issues, spec, container);
  // The text of an invalid template is not the value that these checks expect.
  const others = issues.list.filter(({ field }) => !templates.list.some((template) => template.field === field));
  throwIfInvalid(what, [...templates.list, ...others]);
  return spec;
};
