// The address for `host-gateway` in /etc/hosts. Pure.
import type { Network, Task } from "#proto/gen/types.ts";

/**
 * Returns an address at which a container reaches its node. The address of a private cluster is on the loopback interface,
 * where the container would reach itself. Then it is the node's address on a bridge of the container.
 */
export const hostGatewayOf = (
  task: Task | undefined,
  networks: ReadonlyMap<string, Network>,
  nodeAddress: string,
): string => {
  if (task === undefined || !nodeAddress.startsWith("127.")) return nodeAddress;
  const attached = task.attachments.map(({ networkId }) => networks.get(networkId));
  const bridges = attached.filter((network) => network?.spec?.driver === "bridge" && !network.spec.internal);
  const gateways = bridges.flatMap((network) => network!.subnets.map(({ gateway }) => gateway));
  return gateways.find((gateway) => gateway.includes(".")) ?? gateways.find(Boolean) ?? nodeAddress;
};
