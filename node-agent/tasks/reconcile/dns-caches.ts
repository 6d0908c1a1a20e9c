import { TTL_SECONDS } from "#net/dns/zone.ts";
import { driverProperties } from "#net/model/drivers.ts";
import type { AssignedView } from "#node-agent/tasks/reconcile/task-context.ts";
import type { Task } from "#proto/gen/types.ts";
import { fullKey, serviceKey } from "#proto/node-view/keys.ts";

/**
 * How long a drained task in mode dnsrr waits for clients that have cached its address. It does not wait if that would prolong
 * an outage: when its name has no other address, or its replacement needs its ports.
 */
export const dnsCacheMs = (task: Task, view: AssignedView): number => {
  if (task.ports.length > 0 || !view.drained.has(task.id)) return 0;
  const isOneOfSeveral = task.attachments.some(({ networkId }) => {
    const service = view.services.get(fullKey(networkId, serviceKey(task.serviceId)));
    const { hasVirtualIps } = driverProperties(view.networks.get(networkId)?.spec?.driver);
    const isRoundRobin = hasVirtualIps && service?.vip4 === "" && service.vip6 === "";
    return isRoundRobin && service.backends.some(({ taskId }) => taskId !== task.id);
  });
  return isOneOfSeveral ? TTL_SECONDS * 1_000 : 0;
};
