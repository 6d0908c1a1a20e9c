// Translates the load balancing of a service for the planner. Pure.

import { affinityKey, type Balancing } from "#net/model/balancing.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import type { Backend, PublishedService, ServiceEndpoint } from "#proto/gen/dispatcher.ts";
import { isOfCanary } from "#proto/model/canary.ts";

const addressesOf = ({ ipv4, ipv6 }: Backend): string[] => [ipv4, ipv6].filter((address) => address !== "");

type Service = ServiceEndpoint | PublishedService;

/** The tasks and the site of this node. */
export type Here = Pick<View, "tasks" | "site">;

/** A node has an endpoint on each network whose backends it uses. */
export const withOwnSite = (view: View, nodeId: string): View => {
  const site = view.endpoints.values().find((each) => each.nodeId === nodeId || view.tasks.has(each.taskId))?.site;
  return site ? { ...view, site } : view;
};

const methodOf = (
  { loadBalancing: mode, serviceId, networkId, backends }: Service,
  { tasks, site }: Here,
): Balancing | undefined => {
  if (mode === "local-first")
    return { mode, local: backends.filter(({ taskId }) => tasks.has(taskId)).flatMap(addressesOf) };
  if (mode === "site-first")
    return { mode: "local-first", local: backends.filter((backend) => backend.site === site).flatMap(addressesOf) };
  if (mode !== "client-ip") return undefined;
  const keys = backends.flatMap((backend) =>
    addressesOf(backend).map((address) => [address, affinityKey(backend.slot, backend.taskName)]),
  );
  return { mode, serviceId, networkId, keys: Object.fromEntries(keys) };
};

/** The field `balancing` of a virtual IP, published port or shortcut, if it needs one. */
export const balancingOf = (service: Service, here: Here): { readonly balancing?: Balancing } => {
  const balancing = methodOf(service, here);
  const canaries = service.backends.filter(isOfCanary);
  if (canaries.length === 0) return balancing ? { balancing } : {};
  const canary = { percent: canaries[0]!.canaryShare!, addresses: canaries.flatMap(addressesOf) };
  return { balancing: { ...(balancing ?? { mode: "random" }), canary } };
};
