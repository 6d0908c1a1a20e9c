// The items of injected faults. All nodes learn when a fault begins and ends. Changed addresses only go to the nodes with a
// task at one of its ends. Another node gets them together with its first such task.

import { sameData } from "#base/same-data.ts";
import { tasksAt } from "#control-plane/operations/networks/fault-ends.ts";
import type { ReadTx, StateEvent } from "#control-plane/state/types.ts";
import { isAddress } from "#net/model/cidr.ts";
import { driverProperties } from "#net/model/drivers.ts";
import type { AssignedFault, Fault, FaultEnd, FaultPeer } from "#proto/gen/fault.ts";
import type { Task } from "#proto/gen/types.ts";
import { faultsOf, isAtEnd, isNodeEnd } from "#proto/model/fault.ts";
import { isAttached } from "#proto/model/task.ts";
import { faultKey, type ViewItem, type ViewKey } from "#proto/node-view/keys.ts";

export type RemainingMs = (fault: Fault) => number;

const addressesOfTask = (state: ReadTx, task: Task): FaultPeer[] =>
  task.attachments.flatMap(({ networkId, ipv4, ipv6 }) => {
    const { isPerNode, needsParent } = driverProperties(state.get("network", networkId)?.spec?.driver);
    // Containers of other networks reach an address on a LAN too.
    const scope = { networkId: needsParent ? "" : networkId, nodeId: isPerNode ? task.nodeId : "" };
    return [ipv4, ipv6].map((cidr) => ({ address: cidr.split("/")[0]!, ...scope }));
  });

const addressesAt = (state: ReadTx, end: FaultEnd): FaultPeer[] => {
  const everywhere = (address = ""): FaultPeer => ({ address, networkId: "", nodeId: "" });
  if (end.prefix !== "") return [everywhere(end.prefix)];
  const peers = tasksAt(state, end).flatMap((task) => addressesOfTask(state, task));
  const node = isNodeEnd(end) ? state.get("node", end.nodeId) : undefined;
  for (const address of new Set([node?.status?.addr, node?.tunnel?.address])) peers.push(everywhere(address));
  return peers.filter(({ address }) => isAddress(address)).sort((a, b) => (a.address < b.address ? -1 : 1));
};

const changesAddresses = (end: FaultEnd, { table, action, object, previous }: StateEvent): boolean => {
  if (table === "node") return object.id === end.nodeId;
  if (table !== "task" || !isAtEnd(end, object)) return false;
  if (action !== "update" || previous === undefined) return true;
  return isAttached(object) !== isAttached(previous) || !sameData(object.attachments, previous.attachments);
};

const nodesAt = (state: ReadTx, ends: readonly FaultEnd[]): Set<string> =>
  new Set(ends.flatMap((end) => tasksAt(state, end)).map(({ nodeId }) => nodeId));

/** Without `nodeIds`, the item is for all nodes. */
type Delivery = { readonly item: ViewItem; readonly nodeIds?: Iterable<string> };

export type FaultItems = {
  /** With the time that the faults have left now. */
  all(): ViewItem[];
  /** @param events undefined if they are unknown */
  update(events: readonly StateEvent[] | undefined): { put: Delivery[]; remove: ViewKey[] };
};

export const createFaultItems = (state: ReadTx, remainingMs: RemainingMs): FaultItems => {
  const known = new Map<string, { readonly assigned: AssignedFault; readonly nodeIds: ReadonlySet<string> }>();
  const itemOf = (assigned: AssignedFault): ViewItem => {
    const fault = { ...assigned.fault!, remainingMs: remainingMs(assigned.fault!) };
    return { key: faultKey(fault.id), item: { $case: "fault", value: { ...assigned, fault } } };
  };
  const update: FaultItems["update"] = (events) => {
    const faults = faultsOf(state.cluster());
    const gone = [...known.keys()].filter((id) => !faults.some((fault) => fault.id === id));
    for (const id of gone) known.delete(id);
    const put = faults.flatMap((fault): Delivery | [] => {
      const [from, to] = [fault.spec!.from!, fault.spec!.to!];
      const isTouched = events?.some((event) => changesAddresses(from, event) || changesAddresses(to, event)) ?? true;
      if (known.has(fault.id) && !isTouched) return [];
      const assigned = { fault, peers: addressesAt(state, to), senders: addressesAt(state, from) };
      const before = known.get(fault.id);
      const nodeIds = nodesAt(state, [from, to]);
      known.set(fault.id, { assigned, nodeIds });
      const item = itemOf(assigned);
      if (before === undefined) return { item };
      if (sameData(assigned, before.assigned))
        return { item, nodeIds: [...nodeIds].filter((id) => !before.nodeIds.has(id)) };
      // Tasks of any node may have addresses in a prefix.
      return to.prefix === "" ? { item, nodeIds: new Set([...nodeIds, ...before.nodeIds]) } : { item };
    });
    return { put, remove: gone.map(faultKey) };
  };
  update(undefined);
  return { all: () => [...known.values()].map(({ assigned }) => itemOf(assigned)), update };
};
