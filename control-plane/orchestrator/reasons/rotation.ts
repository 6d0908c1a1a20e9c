// Gives tasks the present values of rotated secrets. ../rollout/rotation.ts decides which slots are restarted.

import { withRotatedSecrets } from "#control-plane/scheduler/present-secrets.ts";
import { isJob } from "#proto/model/service.ts";
import { byAge, isAssigned, isWorking } from "#proto/model/task.ts";
import type { ClassifiedSlot } from "../classify.ts";
import type { View } from "../pass.ts";
import type { RotationStep } from "../rollout/rotation.ts";
import { ROTATED } from "../rollout/status.ts";
import { withNewFiles } from "../slot.ts";
import { amend, type TaskBase, type TaskChange } from "../steps.ts";
import { replaceOutdated } from "./update.ts";
import type { Wish } from "./wish.ts";

/** Running containers take over the secrets with a signal, all at once. */
export function* signalRotated({ tx, service, slots }: View): Iterable<TaskChange> {
  if (isJob(service.spec)) return;
  for (const task of slots()
    .values()
    .flatMap(({ live }) => live.filter(isAssigned))) {
    const present = withRotatedSecrets(tx, service, task.spec!);
    const spec = present === task.spec ? present : withNewFiles(task.spec!, present);
    if (spec !== task.spec) yield amend(task, { spec });
  }
}

export function* rotation({ tx, service }: View, step: RotationStep | undefined): Iterable<Wish> {
  const baseOf = ({ live, tasks }: ClassifiedSlot): TaskBase => {
    const { spec, specVersion } = live.find(isWorking) ?? live[0] ?? tasks.toSorted(byAge)[0]!;
    return { spec: withRotatedSecrets(tx, service, spec!), specVersion, attempts: 0, attemptsSince: 0 };
  };
  if (step !== undefined) yield* replaceOutdated(step.view, { ...step, reason: ROTATED, baseOf });
}
