// Decides for which task a quarantined address is kept. The quarantine does not end while there is one.

import type { ReadTx } from "#control-plane/state/types.ts";
import { familyOf } from "#net/model/cidr.ts";
import type { Lease, Task } from "#proto/gen/types.ts";
import { hasEnded, isWanted } from "#proto/model/task.ts";
import { networksOfTask } from "./ports.ts";

/** The task of a slot that waits for an address like this one, and has no pinned one instead. */
export const waitingFor = (tx: ReadTx, slot: string, networkId: string, address: string): Task | undefined => {
  const field = familyOf(address) === 4 ? "ipv4" : "ipv6";
  const needsIt = (task: Task): boolean =>
    networksOfTask(tx, task).some((config) => config.target === networkId && !config[field][task.slot - 1]);
  return tx.changingTasks(slot).find((task) => isWanted(task) && needsIt(task));
};

/** The slot's next task. Until the orchestrator has decided about a restart, the ended task stands for it. */
export const heirOf = (tx: ReadTx, { slot, networkId, address, formerHolder }: Lease): Task | undefined => {
  if (slot === undefined) return undefined;
  const former = tx.get("task", formerHolder.slice("task/".length));
  if (former !== undefined && isWanted(former) && hasEnded(former)) return former;
  return waitingFor(tx, slot, networkId, address);
};
