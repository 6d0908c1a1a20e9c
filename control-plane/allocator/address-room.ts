// Answers whether the replacement of a task would get its addresses, before that task is stopped.

import { slotKey } from "#control-plane/state/keys.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Task, TaskSpec } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { hasEnded, isAssigned, isLeaving } from "#proto/model/task.ts";
import { fullRemedy, hasFree, type Lookups, newLookups, subnetsOf } from "./addresses.ts";
import { heirOf, waitingFor } from "./heirs.ts";
import { canDoWithout, networksOfTask } from "./ports.ts";
import { type Need, releasedBy, satisfies, unmetNeeds } from "./slot-addresses.ts";

/** `passing`: an address is about to become free. */
type Shortage = { readonly kind: "passing" | "room"; reason(): string };

type Answer = {
  readonly shortage: Shortage | undefined;
  /** Lets later answers count the replacement's addresses as used. */
  promise(): void;
};

/**
 * @param spec of the replacement. Undefined if it keeps the version of the old task
 * @param keepsOld the old task runs beside its replacement
 */
export type AddressRoom = (old: Task, spec: TaskSpec | undefined, keepsOld: boolean) => Answer;

/** The addresses whose lack would leave the slot worse off than with its old task. */
const needsAtStake = (tx: ReadTx, old: Task, spec: TaskSpec | undefined, lookups: Lookups): Need[] => {
  const isAdded = ({ network: { id } }: Need): boolean =>
    canDoWithout(tx, old, id) || !networksOfTask(tx, old).some(({ target }) => target === id);
  // A slot without a container would wait for the addresses of its present version anyway.
  const hasContainer = isAssigned(old) && !hasEnded(old);
  const needs = unmetNeeds(tx, { ...old, spec: spec ?? old.spec }, lookups);
  return needs.filter((need) => (isAdded(need) ? spec !== undefined : hasContainer));
};

const keyOf = ({ network, family }: Need): string => `${network.id} ${family}`;

export const createAddressRoom = (tx: ReadTx): AddressRoom => {
  const lookups = newLookups();
  /** The slots that will take a free address, by network and family. */
  const promised = new Map<string, Set<string>>();
  const comingFree = new Map<string, boolean>();
  let hasEarlier = false;

  const promise = (task: Task, needs: readonly Need[]): void => {
    for (const key of needs.map(keyOf)) promised.set(key, (promised.get(key) ?? new Set<string>()).add(slotKey(task)));
  };

  const isAvailable = (need: Need, old: Task): boolean => {
    if (!hasEarlier) for (const task of tx.newReplacements()) promise(task, unmetNeeds(tx, task, lookups));
    hasEarlier = true;
    const slots = promised.get(keyOf(need)) ?? new Set();
    const count = slots.size + (slots.has(slotKey(old)) ? 0 : 1);
    return hasFree(tx, need.network.id, subnetsOf(need.network, need.family), count, lookups);
  };

  const becomesFree = (need: Need): boolean => {
    const { id } = need.network;
    const isUsable = (address: string): boolean => satisfies(tx, need, address, lookups);
    const givesUp = (task: Task): boolean => {
      const address = releasedBy(tx, task, need);
      return isLeaving(task) && isUsable(address) && !waitingFor(tx, slotKey(task), id, address);
    };
    return (
      Iterator.from(tx.all("lease")).some(
        (lease) => lease.networkId === id && isUsable(lease.address) && !heirOf(tx, lease),
      ) || tx.drainingTasks().some(givesUp)
    );
  };

  const isPassing = (need: Need): boolean => {
    if (!comingFree.has(keyOf(need))) comingFree.set(keyOf(need), becomesFree(need));
    return comingFree.get(keyOf(need))!;
  };

  return (old, spec, keepsOld) => {
    const isInherited = (need: Need): boolean => !keepsOld && satisfies(tx, need, releasedBy(tx, old, need), lookups);
    const needs = needsAtStake(tx, old, spec, lookups).filter((need) => !isInherited(need));
    const lacking = needs.filter((need) => !isAvailable(need, old));
    const worst = lacking.find((need) => !isPassing(need)) ?? lacking[0];
    const order = keepsOld ? ", which starts before the old task stops" : "";
    const shortage: Shortage | undefined = worst && {
      kind: isPassing(worst) ? "passing" : "room",
      reason: () =>
        `network ${objectName(worst.network)} has no free IPv${worst.family} address for the replacement of ${old.name}${order}. ` +
        (isPassing(worst) ? "One is being released" : fullRemedy(worst.network)),
    };
    return { shortage, promise: () => promise(old, needs) };
  };
};
