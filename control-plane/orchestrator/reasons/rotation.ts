// Gives tasks the present secrets while their update waits. ../rollout/interim-rotation.ts decides with which slots.

import { redeployedSecretOf, withPresentSecrets } from "#control-plane/scheduler/present-secrets.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Task, TaskReason } from "#proto/gen/types.ts";
import { byAge, isLive, isWorking } from "#proto/model/task.ts";
import type { ClassifiedSlot } from "../classify.ts";
import { hasFormerSecret, type RotationStep } from "../rollout/interim-rotation.ts";
import { hasToAdopt, isCurrent } from "../slot.ts";
import { amend, type TaskBase, type TaskChange } from "../steps.ts";
import { replaceOutdated } from "./update.ts";
import type { Wish } from "./wish.ts";

const ROTATED: TaskReason = { code: "secret", text: "a secret was rotated" };

const baseOf = ({ live, tasks }: ClassifiedSlot): TaskBase => {
  const { spec, specVersion } = live.find(isWorking) ?? live[0] ?? tasks.toSorted(byAge)[0]!;
  return { spec, specVersion, attempts: 0, attemptsSince: 0 };
};

/** A task that then has all of its service's spec gets that version too, so that commands wait for its agent. */
const adopt = (tx: ReadTx, task: Task): TaskChange => {
  const service = tx.get("service", task.serviceId)!;
  const spec = withPresentSecrets(tx, task.spec);
  const isWanted = isCurrent({ tx, service }, task) && !hasToAdopt(service, { ...task, spec });
  return amend(task, isWanted ? { spec, specVersion: service.specVersion } : { spec });
};

export function* rotation(step: RotationStep | undefined): Iterable<Wish | TaskChange> {
  if (step === undefined) return;
  const { view, batch, evicted } = step;
  const { tx, slots } = view;
  for (const { current } of slots().values())
    for (const task of current)
      if (isLive(task) && hasFormerSecret(tx, task) && redeployedSecretOf(tx, task.spec) === undefined)
        yield adopt(tx, task);
  yield* replaceOutdated(view, { batch, evicted, reason: ROTATED, baseOf });
}
