// Groups changes that must stay in one command when a pass is split into several. An address must be released and
// quarantined, or handed over to its next holder, in the same command. Otherwise a new leader could take over in
// between and never finish the other half. The tasks of a slot change together too: if only the command that ends a task had a
// conflict, its successor would run beside it.
import { claimsOf, slotKey } from "#control-plane/state/keys.ts";
import { isTableName } from "#control-plane/state/tables.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Change } from "#proto/gen/store.ts";

const ADDRESS = "address/";

/**
 * The object that stores a holder (see `ReadTx.addressHolder`). Gateways and reserved addresses belong to the network.
 */
const objectOf = (holder: string, networkId: string): string =>
  /^(task|service|lease|node)\//.test(holder) ? holder : `network/${networkId}`;

/** The addresses that a change allocates or, for quarantines, also frees, as [network id, address]. */
const addressesOf = ({ table, id, object }: Change): [string, string][] => {
  if (table === "lease") return [[id.slice(0, id.indexOf("/")), id.slice(id.indexOf("/") + 1)]];
  const given = object?.object;
  if (given === undefined || !isTableName(table)) return [];
  return claimsOf(given.$case, given.value)
    .filter(({ space }) => space.startsWith(ADDRESS))
    .map(({ space, key }) => [space.slice(ADDRESS.length), key]);
};

/**
 * Groups the changes of one transaction over `state`. Changes that affect the same address or slot are in the same bundle. The
 * order of changes within a bundle is kept, and bundles are ordered by their first change.
 */
export const bundlesOf = (changes: readonly Change[], state: Pick<ReadTx, "addressHolder" | "get">): Change[][] => {
  // A union-find structure over object names.
  const parents = new Map<string, string>();
  const rootOf = (name: string): string => {
    let root = name;
    for (let next = parents.get(root); next !== undefined; next = parents.get(root)) root = next;
    return root;
  };
  const join = (a: string, b: string): void => {
    const [from, to] = [rootOf(a), rootOf(b)];
    if (from !== to) parents.set(from, to);
  };
  for (const change of changes)
    for (const [networkId, address] of addressesOf(change)) {
      const holder = state.addressHolder(networkId, address);
      const own = `${change.table}/${change.id}`;
      join(own, `lease/${networkId}/${address}`);
      if (holder !== undefined) join(own, objectOf(holder, networkId));
    }
  for (const { table, id, object } of changes) {
    // A task is stopped only if its replacement gets the addresses that are set aside for it.
    const lease = object?.object?.$case === "lease" ? object.object.value : undefined;
    if (lease?.slot !== undefined) join(`lease/${id}`, `slot/${lease.slot}`);
    if (table !== "task") continue;
    const task = object?.object?.$case === "task" ? object.object.value : state.get("task", id);
    if (task?.serviceId) join(`task/${id}`, `slot/${slotKey(task)}`);
  }
  return [...Map.groupBy(changes, ({ table, id }) => rootOf(`${table}/${id}`)).values()];
};
