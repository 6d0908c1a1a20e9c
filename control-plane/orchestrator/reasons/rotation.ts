// Gives tasks the present secrets while their update waits. ../rollout/interim-rotation.ts decides with which slots.

import { redeployedSecretOf, withPresentSecrets } from "#control-plane/scheduler/present-secrets.ts";
import type { TaskReason } from "#proto/gen/types.ts";
import { byAge, isLive, isWorking } from "#proto/model/task.ts";
import type { ClassifiedSlot } from "../classify.ts";
import { hasFormerSecret, type RotationStep } from "../rollout/interim-rotation.ts";
import { amend, type TaskBase, type TaskChange } from "../steps.ts";
import { replaceOutdated } from "./update.ts";
import type { Wish } from "./wish.ts";

const ROTATED: TaskReason = { code: "secret", text: "a secret was rotated" };

const baseOf = ({ live, tasks }: ClassifiedSlot): TaskBase => {
  const { spec, specVersion } = live.find(isWorking) ?? live[0] ?? tasks.toSorted(byAge)[0]!;
  return { spec, specVersion, attempts: 0, attemptsSince: 0 };
};

export function* rotation(step: RotationStep | undefined): Iterable<Wish | TaskChange> {
  if (step === undefined) return;
  const { view, batch, evicted } = step;
  const { tx, slots } = view;
  for (const { current } of slots().values())
    for (const task of current)
      if (isLive(task) && hasFormerSecret(tx, task) && redeployedSecretOf(tx, task.spec) === undefined)
        yield amend(task, { spec: withPresentSecrets(tx, task.spec) });
  yield* replaceOutdated(view, { batch, evicted, reason: ROTATED, baseOf });
}
