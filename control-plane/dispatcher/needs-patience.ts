// Which tasks keep their node from being declared down early (docs/design/lost-nodes.md).
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Mount, Task } from "#proto/gen/types.ts";
import { isJob } from "#proto/model/service.ts";
import { hasEnded, isStandalone } from "#proto/model/task.ts";

const holdsData = ({ type, readOnly }: Mount): boolean => type === "volume" || (type === "bind" && !readOnly);

/** The task can't move, or must not run twice. One that is being stopped counts too, because it may still write. */
export const needsPatience = (state: Pick<ReadTx, "get">, task: Task): boolean =>
  !hasEnded(task) &&
  (isStandalone(task) ||
    isJob(state.get("service", task.serviceId)?.spec) ||
    (task.spec?.container?.mounts ?? []).some(holdsData));
