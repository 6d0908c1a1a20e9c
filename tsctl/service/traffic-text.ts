// Describes the canary and the autoscaling of a service.

import { firstOf } from "#base/errors.ts";
import type { StackAction } from "#proto/gen/control.ts";
import type { AutoscaleConfig, CanaryConfig } from "#proto/gen/traffic.ts";
import type { Service, ServiceSpec, Task } from "#proto/gen/types.ts";
import { isAutoscaled } from "#proto/model/autoscale.ts";
import { specName } from "#proto/model/object-names.ts";
import { isLive } from "#proto/model/task.ts";
import { formatDuration } from "#specs/quantities.ts";
import { ago } from "#tsctl/output/human.ts";

export const canaryText = ({ sharePercent, forMs, maxErrorsPercent, promote }: CanaryConfig): string => {
  const end = promote === "manual" ? "until `tsctl service promote`" : `for ${formatDuration(forMs)}`;
  return `${sharePercent}% of the traffic ${end}, with max_errors ${maxErrorsPercent}%`;
};

export const autoscaleText = ({ min, max, cpuPercent, requests }: AutoscaleConfig): string => {
  const targets = [cpuPercent && `${cpuPercent}% CPU`, requests && `${requests} requests a second`];
  return `${min} to ${max} replicas, for ${targets.filter(Boolean).join(" and ")} each`;
};

/** The settings and the present canary. Undefined without the setting. */
export const describeCanary = ({ spec, updateStatus }: Service, tasks: readonly Task[]): string | undefined => {
  if (spec?.canary === undefined) return undefined;
  const names = tasks.filter((task) => task.isCanary && isLive(task)).map(({ name }) => name);
  const { total = 0, failed = 0 } = updateStatus?.canary?.baseline ?? {};
  const parts = [canaryText(spec.canary)];
  if (names.length > 0) parts.push(`now in ${firstOf(names, "more").join(", ")}`);
  if (total > 0) parts.push(`${failed} of ${total} requests failed before the update`);
  return parts.join("; ");
};

/** The settings and the last decision. Undefined without the setting. */
export const describeAutoscaling = ({ spec, autoscaleStatus }: Service, now: number): string | undefined => {
  if (spec?.autoscale === undefined) return undefined;
  if (!isAutoscaled(spec)) return "suspended while the service has 0 replicas";
  const { scaledAt, decision, missing } = autoscaleStatus ?? {};
  const last = scaledAt && `scaled ${ago(scaledAt, now)} ${decision}`;
  return [autoscaleText(spec.autoscale), last, missing].filter(Boolean).join("; ");
};

/** The lines of a plan for a service that it changes. */
export const describePlannedTraffic = (planned: StackAction, specs: readonly ServiceSpec[]): string => {
  const { kind, name, action, changes, replaced } = planned;
  const spec = kind === "service" ? specs.find((each) => specName(each) === name) : undefined;
  if (spec === undefined) return "";
  const lines: string[] = [];
  const isRotation = changes.every(({ field, before, after }) => field === "secrets" && before !== "" && after !== "");
  if (spec.canary && action === "update" && replaced.length > 0 && !isRotation)
    lines.push(`begins with a canary: ${canaryText(spec.canary)}`);
  else if (spec.canary) lines.push(`new versions get a canary: ${canaryText(spec.canary)}`);
  if (isAutoscaled(spec)) lines.push(`is autoscaled: ${autoscaleText(spec.autoscale!)}`);
  return lines.map((line) => `  ${line}\n`).join("");
};
