// Describes kernel objects by the names of the user's networks and tasks, because the names of links and namespaces are
// generated.

import type { HostNetworks } from "#net/model/host-networks.ts";
import { bridgeName, egressName, hostEndName, overlayNs, queueLinkName, shimName } from "#net/model/ifname.ts";
import type { Difference } from "#net/plan/differences.ts";
import type { Drift } from "#proto/model/drift.ts";
import { isProxyId } from "#proto/model/route.ts";

/**
 * Returns, for example, "eth0 in task web.1", "br0 in overlay app" or "tse4097 (gateway link of overlay app) on the host".
 */
export const describeObject = (
  { namespace, object, kind, link = "" }: Difference,
  { networks, containers }: HostNetworks,
  taskName: (taskId: string) => string,
): Pick<Drift, "object" | "network"> => {
  const ownerOf = (taskId: string): string => (isProxyId(taskId) ? "the proxy" : `task ${taskName(taskId)}`);
  const task = containers.find(({ netns }) => netns === namespace && netns !== "");
  const overlay = networks.find(({ driver, vni }) => driver === "overlay" && overlayNs(vni) === namespace);
  if (kind === "namespace") {
    if (task) return { object: ownerOf(task.taskId) };
    return overlay ? { object: `overlay ${overlay.name}`, network: overlay.name } : { object };
  }
  const place = (): string => {
    if (task) return `in ${ownerOf(task.taskId)}`;
    if (overlay) return `in overlay ${overlay.name}`;
    return namespace === "" ? "on the host" : `in ${namespace}`;
  };
  const known = new Map<string, [meaning: string, network?: string]>();
  for (const { id, name, driver, vni } of networks) {
    if (driver === "bridge") known.set(bridgeName(id, name), [`bridge of network ${name}`, name]);
    if (driver === "overlay") known.set(egressName(vni), [`gateway link of overlay ${name}`, name]);
    if (driver === "macvlan") known.set(shimName(id), [`host's link to network ${name}`, name]);
  }
  for (const { taskId, netns, attachments } of containers)
    for (const { ifname } of attachments)
      for (const nameOf of [hostEndName, queueLinkName])
        known.set(nameOf(netns, ifname), [`${ifname} of ${ownerOf(taskId)}`]);
  const [meaning, network = overlay?.name] = known.get(link) ?? [];
  // Routes and sysctls are not named after their links.
  const note = meaning === undefined || kind === "route" || kind === "sysctl" ? "" : ` (${meaning})`;
  return { object: `${object}${note} ${place()}`, network };
};
