// Says which addresses of the ingress network may reach each other. Pure.
import type { HostNetwork } from "#net/model/host-networks.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import type { Endpoint } from "#proto/gen/dispatcher.ts";
import type { Task } from "#proto/gen/types.ts";
import { isProxyId } from "#proto/model/route.ts";
import { ingressGroupOf } from "#specs/policy/workload.ts";

const addressesOf = ({ ipv4, ipv6 }: Pick<Endpoint, "ipv4" | "ipv6">): string[] =>
  [ipv4, ipv6].filter(Boolean).map((address) => address.split("/", 1)[0]!);

/** Has only the groups of `tasks`, which are those of this node. */
export const ingressGroups = (
  networkId: string,
  tasks: readonly Task[],
  { endpoints, services }: Pick<View, "endpoints" | "services">,
): Pick<HostNetwork, "proxies" | "groups"> => {
  const groups = new Map<string, string[]>();
  const local = new Set<string>();
  for (const task of tasks) {
    const attachment = task.attachments.find((each) => each.networkId === networkId);
    if (attachment === undefined || isProxyId(task.id)) continue;
    const own = addressesOf(attachment);
    groups.getOrInsert(ingressGroupOf(task), []).push(...own);
    for (const address of own) local.add(address);
  }
  // A leader that is not upgraded yet sends no groups. The node still knows the stacks of its own networks.
  const ofService = new Map([
    ...services.values().map(({ serviceId, stack }) => [serviceId, stack || serviceId] as const),
    ...tasks.filter(({ serviceId }) => serviceId !== "").map((task) => [task.serviceId, ingressGroupOf(task)] as const),
  ]);
  const proxies: string[] = [];
  for (const endpoint of endpoints.values()) {
    if (endpoint.networkId !== networkId) continue;
    const group = endpoint.group ?? ofService.get(endpoint.serviceId) ?? "";
    if (isProxyId(endpoint.taskId)) proxies.push(...addressesOf(endpoint));
    else groups.get(group)?.push(...addressesOf(endpoint).filter((address) => !local.has(address)));
  }
  return { proxies, groups: Object.fromEntries(groups) };
};
