// A rotation does not wait for replicas that had no node before it. They get the new version whenever they start.

import { RolloutPhase, type ServiceRollout } from "#proto/gen/control.ts";
import type { Service } from "#proto/gen/types.ts";
import { isJob } from "#proto/model/service.ts";
import { isAssigned, isLive } from "#proto/model/task.ts";
import type { Cli } from "#tsctl/cli.ts";

/** The number of replicas without a node, by the id of their service. */
export const countUnplaced = async (cli: Cli, names: string[]): Promise<Map<string, number>> => {
  if (names.length === 0) return new Map();
  const control = await cli.control();
  const { services } = await control.listServices({ filters: [{ key: "name", values: names }] });
  const lacking = services.filter(({ rollout }) => rollout && rollout.running + rollout.completed < rollout.desired);
  const counts = new Map<string, number>();
  for (const { service, rollout } of lacking) {
    const { tasks } = await control.listTasks({ filters: [{ key: "service", values: [service!.id] }] });
    const slots = [...Map.groupBy(tasks.filter(isLive), ({ slot }) => slot).values()];
    const count = slots.filter((live) => live.every((task) => !isAssigned(task) && task.status?.error)).length;
    // These have no tasks while they wait for another service, or for their turn in a job.
    const isAtRest = count === slots.length && (count > 0 || service!.waitsFor !== "");
    counts.set(service!.id, isAtRest ? rollout!.desired - rollout!.completed : count);
  }
  return counts;
};

/** The number of replicas that are still missing, if the rollout waits for nothing else and these had no node. Otherwise 0. */
export const excusedOf = (rollout: ServiceRollout, service: Service, unplaced: number): number => {
  const { phase, desired, running, updated, completed, rollingBack, isCanary } = rollout;
  if (phase !== RolloutPhase.ROLLOUT_WORKING || rollingBack || isCanary || running > updated) return 0;
  const missing = desired - completed - (isJob(service.spec) ? 0 : updated);
  return missing > 0 && missing <= unplaced ? missing : 0;
};
