// A rotated secret stays as long as the volumes of its stack. Their data may need its value, such as the password of a
// database, and the files of the stack may still have the value that has leaked.

import { fieldError } from "#base/errors.ts";
import { hasStackVolumes } from "#control-plane/operations/volumes/stack-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { SharedFile } from "#proto/gen/types.ts";
import { objectName, stackOf } from "#proto/model/object-names.ts";

const isRemoved = (tx: ReadTx, stack: string): boolean =>
  tx.servicesOfStack(stack).every(({ pendingDelete }) => pendingDelete);

/** Whether the file must stay although its stack was removed. */
export const outlivesStack = (tx: ReadTx, file: SharedFile): boolean =>
  file.rotatedDigests.length > 0 && isRemoved(tx, stackOf(file)) && hasStackVolumes(tx, stackOf(file));

/** For `docker stack rm`, which removes the services of a stack, and then each of its secrets. Throws `conflict`. */
export const refuseKeptSecret = (tx: ReadTx, file: SharedFile): void => {
  if (!outlivesStack(tx, file)) return;
  const [name, stack] = [objectName(file), stackOf(file)];
  throw fieldError(
    "conflict",
    "secret",
    `${name} was rotated, and the volumes of stack ${stack} may need its value`,
    `Keep it for the next deployment. To remove it anyway: tsctl secret rm ${name}`,
  );
};
