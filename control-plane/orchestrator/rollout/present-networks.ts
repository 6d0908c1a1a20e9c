// The deployment of a stack may replace a network by a new one. Previous specs of services still refer to the former one.

import type { ReadTx } from "#control-plane/state/types.ts";
import type { Network, NetworkAttachmentConfig, Service, ServiceSpec } from "#proto/gen/types.ts";
import { withAutoscaledCount } from "#proto/model/autoscale.ts";

/** The network with this id, or the one that has replaced it. Undefined if it was removed. */
const presentNetwork = (tx: ReadTx, id: string): Network | undefined => {
  const network = tx.get("network", id);
  if (network?.pendingDelete === false) return network;
  return [...tx.all("network")].find(({ former, pendingDelete }) => former?.id === id && !pendingDelete);
};

/**
 * Returns a previous spec of a service that has `spec` now, for this service alone: on networks that were replaced, it stays
 * attached as it is now, together with the other services. It keeps an autoscaled count too. Undefined if there is no previous spec, or if one of its
 * networks was removed.
 */
export const onPresentNetworks = (
  tx: ReadTx,
  previousSpec?: ServiceSpec,
  spec?: ServiceSpec,
): ServiceSpec | undefined => {
  if (previousSpec?.task === undefined) return previousSpec;
  const networks: NetworkAttachmentConfig[] = [];
  for (const config of previousSpec.task.networks) {
    const network = presentNetwork(tx, config.target);
    if (network === undefined) return undefined;
    const now = spec?.task?.networks.find(({ target }) => target === network.id);
    // Pinned addresses of the former network are not in the subnets of the new one.
    const moved = now ?? { ...config, target: network.id, ipv4: [], ipv6: [] };
    networks.push(network.id === config.target ? config : moved);
  }
  return withAutoscaledCount({ ...previousSpec, task: { ...previousSpec.task, networks } }, spec?.replicas);
};

export const previousOnPresentNetworks = (tx: ReadTx, { spec, previousSpec }: Service): ServiceSpec | undefined =>
  onPresentNetworks(tx, previousSpec, spec);
