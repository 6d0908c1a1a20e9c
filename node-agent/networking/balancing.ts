// Translates the load balancing of a service for the planner. Pure.
import { affinityKey, type Balancing } from "#net/model/balancing.ts";
import type { View } from "#node-agent/session/view.ts";
import type { Backend, PublishedService, ServiceEndpoint } from "#proto/gen/dispatcher.ts";

const addressesOf = ({ ipv4, ipv6 }: Backend): string[] => [ipv4, ipv6].filter((address) => address !== "");

/** The field `balancing` of a virtual IP, published port or shortcut, if it needs one. `tasks`: those of this node. */
export const balancingOf = (
  { loadBalancing: mode, serviceId, networkId, backends }: ServiceEndpoint | PublishedService,
  tasks: View["tasks"],
): { readonly balancing?: Balancing } => {
  if (mode === "local-first")
    return { balancing: { mode, local: backends.filter(({ taskId }) => tasks.has(taskId)).flatMap(addressesOf) } };
  if (mode !== "client-ip") return {};
  const keys = backends.flatMap((backend) =>
    addressesOf(backend).map((address) => [address, affinityKey(backend.slot, backend.taskName)]),
  );
  return { balancing: { mode, serviceId, networkId, keys: Object.fromEntries(keys) } };
};
