// Finds the errors of an apply that affect a task: those in its namespace and in the namespaces of its overlays, and on
// the host those of its links and of everything that all tasks share. Pure.

import type { ApplyError } from "#net/exec/reconciler.ts";
import { bridgeOptions, overlayOptions } from "#net/model/driver-options.ts";
import { ESP_LINK } from "#net/model/encryption.ts";
import {
  bridgeName,
  containerNs,
  egressName,
  hostEndName,
  overlayNs,
  queueLinkName,
  shimName,
} from "#net/model/ifname.ts";
import type { Network, Task } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";

export const errorsForTask = (
  task: Task,
  networks: ReadonlyMap<string, Network>,
  errors: readonly ApplyError[],
): readonly ApplyError[] => {
  if (errors.length === 0) return [];
  const namespaces = new Set([containerNs(task.id)]);
  const links = new Set([""]);
  task.attachments.forEach(({ networkId, interfaceName }, i) => {
    const { spec, vni = 0 } = networks.get(networkId) ?? {};
    const named = bridgeOptions(spec?.options ?? {}).name;
    for (const link of [
      named || bridgeName(networkId, specName(spec)),
      hostEndName(containerNs(task.id), interfaceName || `eth${i}`),
      queueLinkName(containerNs(task.id), interfaceName || `eth${i}`),
      shimName(networkId),
      egressName(vni),
    ])
      links.add(link);
    namespaces.add(overlayNs(vni));
    if (overlayOptions(spec?.options ?? {}).cipher !== undefined) links.add(ESP_LINK);
  });
  return errors.filter(({ namespace, link }) => (namespace === "" ? links.has(link) : namespaces.has(namespace)));
};

/** The reason comes first, because lists cut long texts at the end. */
export const describeError = ({ object, reason }: ApplyError): string => `networking: ${reason} (${object})`;
