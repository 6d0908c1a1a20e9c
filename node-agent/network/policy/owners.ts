// The workloads of the addresses on a network. Pure.

import { sameData } from "#base/same-data.ts";
import { hostPrefix } from "#net/model/cidr.ts";
import { DRIVERS } from "#net/model/drivers.ts";
import type { HostNetwork } from "#net/model/host-networks.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import type { Workload } from "#proto/gen/policy.ts";
import type { AddressOwner } from "#proto/gen/policy_view.ts";
import type { Subject } from "./rules.ts";

type Addresses = Pick<AddressOwner, "ipv4" | "ipv6">;
type Owners = ReadonlyMap<string, Workload>;
type Result = { readonly workloads: View["workloads"]; readonly local: unknown; readonly owners: Owners };
/** By network id. */
type Index = { readonly tasks: Map<string, AddressOwner[]>; readonly results: Map<string, Result> };

const prefixes = new WeakMap<Addresses, string[]>();
const indexes = new WeakMap<View["owners"], Index>();

export const prefixesOf = (of: Addresses): string[] => {
  let known = prefixes.get(of);
  if (known === undefined) prefixes.set(of, (known = [of.ipv4, of.ipv6].filter(Boolean).map(hostPrefix)));
  return known;
};

const indexOf = ({ owners }: View): Index => {
  if (!indexes.has(owners))
    indexes.set(owners, { tasks: Map.groupBy(owners.values(), (owner) => owner.networkId), results: new Map() });
  return indexes.get(owners)!;
};

/** By prefix. Stays the same object while no task or workload changes, so that the compiler can skip it. */
export const ownersOn = (view: View, network: HostNetwork, nodeId: string, subjects: readonly Subject[]): Owners => {
  const { tasks, results } = indexOf(view);
  const { isPerNode } = DRIVERS[network.driver];
  const local = { nodeId, isPerNode, subjects };
  const last = results.get(network.id);
  if (last?.workloads === view.workloads && sameData(last.local, local)) return last.owners;

  const owners = new Map<string, Workload>();
  // The view lacks tasks that are being removed, and addresses that a LAN has just given out.
  for (const { workload, addresses } of subjects) for (const address of addresses) owners.set(address, workload);
  for (const task of tasks.get(network.id) ?? []) {
    const workload = view.workloads.get(task.workloadId);
    if (workload === undefined || (isPerNode && task.nodeId !== nodeId)) continue;
    for (const address of prefixesOf(task)) owners.set(address, workload);
  }
  results.set(network.id, { workloads: view.workloads, local, owners });
  return owners;
};
