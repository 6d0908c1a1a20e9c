// Finds in the node view which hosts this node depends on, and how it can reach them. Pure.

import { ingressOf, type View } from "#node-agent/cluster/session/view.ts";
import type { PathTarget } from "#node-agent/network/reconciler/path-states.ts";

/** The nodes on the ingress network. */
export type MeshAddresses = {
  readonly vni: number;
  readonly own: string;
  /** By the address of their host. */
  readonly others: ReadonlyMap<string, string>;
};

export type Targets = {
  /** The addresses of the other hosts that have backends. */
  readonly hosts: ReadonlySet<string>;
  /** The number of other hosts on the networks of this node. */
  readonly neighbours: number;
  readonly mesh: MeshAddresses | undefined;
};

export const targetsIn = ({ endpoints, networks }: View, ownHost: string): Targets => {
  const hosts = new Set<string>();
  const all = new Set([ownHost]);
  const others = new Map<string, string>();
  let own = "";
  for (const { taskId, serviceId, vtep, ipv4, ipv6 } of endpoints.values()) {
    if (vtep === "") continue;
    all.add(vtep);
    if (serviceId !== "" && vtep !== ownHost) hosts.add(vtep);
    if (taskId !== "") continue;
    if (vtep === ownHost) own = ipv4 || ipv6;
    else others.set(vtep, ipv4 || ipv6);
  }
  const ingress = ingressOf({ networks });
  const mesh = ingress && own !== "" ? { vni: ingress.vni, own, others } : undefined;
  return { hosts, neighbours: all.size - 1, mesh };
};

/** Returns the containers on these hosts. */
export const containersOn = (
  { endpoints }: View,
  hosts: readonly string[],
): Pick<PathTarget, "networkId" | "address">[] => {
  if (hosts.length === 0) return [];
  const wanted = new Set(hosts);
  const found = endpoints.values().filter(({ taskId, vtep }) => taskId !== "" && wanted.has(vtep));
  return [...found.map(({ networkId, ipv4, ipv6 }) => ({ networkId, address: ipv4 || ipv6 }))];
};
