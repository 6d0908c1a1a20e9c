import { type Service, UpdateState } from "#proto/gen/types.ts";
import { hasCanary } from "#proto/model/canary.ts";
import { specName } from "#proto/model/object-names.ts";
import { isPaused, isRollback, shownStatusOf } from "#proto/model/service.ts";
import type { Cli } from "#tsctl/cli.ts";
import { writeLine } from "#tsctl/output/control-characters.ts";
import { ago } from "#tsctl/output/human.ts";
import type { ListOptions } from "#tsctl/output/list.ts";
import { describeAutoscaling } from "#tsctl/service/traffic-text.ts";

const STATE_TEXTS: Readonly<Partial<Record<UpdateState, string>>> = {
  [UpdateState.UPDATE_UPDATING]: "updating, started",
  [UpdateState.UPDATE_PAUSED]: "paused",
  [UpdateState.UPDATE_COMPLETED]: "completed",
  [UpdateState.UPDATE_ROLLBACK_STARTED]: "rolling back, started",
  [UpdateState.UPDATE_ROLLBACK_PAUSED]: "rollback paused",
  [UpdateState.UPDATE_ROLLBACK_COMPLETED]: "rolled back",
};

/** Such as "paused 3 minutes ago: 1 of 4 tasks failed". Undefined if the service was never updated. */
export const describeUpdate = (service: Service, now: number): string | undefined => {
  const updateStatus = shownStatusOf(service);
  const state = STATE_TEXTS[updateStatus?.state ?? UpdateState.UPDATE_STATE_UNSPECIFIED];
  if (updateStatus === undefined || state === undefined) return undefined;
  const { startedAt, completedAt, message } = updateStatus;
  return `${state} ${ago(completedAt || startedAt, now)}${message === "" ? "" : `: ${message}`}`;
};

/** "update paused", "rollback paused", or undefined if neither is. */
export const pausedText = (service: Service): string | undefined => {
  const updateStatus = shownStatusOf(service);
  if (updateStatus === undefined || !isPaused(updateStatus.state)) return undefined;
  return isRollback(updateStatus.state) ? "rollback paused" : "update paused";
};

/** Prints which updates are paused or have a canary, and which services wait for others or are autoscaled. A table of tasks does not show that. */
export const printHeldUp = (cli: Cli, services: readonly Service[], { quiet, format }: ListOptions): void => {
  if (quiet || format !== undefined) return;
  for (const { spec, waitsFor } of services)
    if (waitsFor !== "") cli.err.write(`${specName(spec)} waits for ${waitsFor}\n`);
  for (const service of services.filter((s) => pausedText(s) !== undefined || hasCanary(s)))
    writeLine(cli.err, `Update of ${specName(service.spec)}: ${describeUpdate(service, cli.now())}`);
  for (const service of services.filter(({ spec }) => spec?.autoscale))
    writeLine(cli.err, `Autoscaling of ${specName(service.spec)}: ${describeAutoscaling(service, cli.now())}`);
};
