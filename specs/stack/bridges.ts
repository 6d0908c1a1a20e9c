// Files for Compose often have `driver: bridge`. The services on such a network reach each other only on one node.

import { driverProperties } from "#net/model/drivers.ts";
import type { NetworkSpec, ServiceSpec } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import { fitsOneNode, keepsTogether, SAME_NODE_LABEL } from "#specs/same-node.ts";

const isOn = ({ task }: ServiceSpec, network: NetworkSpec): boolean =>
  task!.networks.some(({ target }) => target === specName(network));

/** Labels the bridge networks whose services need them to reach each other. A label in the file has more weight. */
export const withSameNodeLabels = (
  networks: readonly NetworkSpec[],
  services: readonly ServiceSpec[],
): NetworkSpec[] => {
  const overlays = networks.filter(({ driver }) => driverProperties(driver).spansNodes);
  return networks.map((network) => {
    if (!driverProperties(network.driver).isPerNode) return network;
    const members = services.filter((service) => isOn(service, network));
    if (members.length < 2 || overlays.some((overlay) => members.every((member) => isOn(member, overlay))))
      return network;
    const labels = { [SAME_NODE_LABEL]: "true", ...network.annotations!.labels };
    return { ...network, annotations: { ...network.annotations!, labels } };
  });
};

/** The warnings about a network with this key in the file. */
export const bridgeWarnings = (key: string, network: NetworkSpec, services: readonly ServiceSpec[]): string[] => {
  if (!driverProperties(network.driver).isPerNode) return [];
  const limit = `Network ${key} does not connect tasks on different nodes, because it has driver bridge. Use overlay for that`;
  if (!keepsTogether(network)) return [limit];
  const members = services.filter((service) => isOn(service, network));
  const spread = members.filter((member) => !fitsOneNode(member)).map(specName);
  const except = spread.length === 0 ? "" : `, except those of ${spread.join(", ")}`;
  const addresses = "Each has a new address, which a proxy misses if it resolves names only once, as nginx does";
  return [`${limit}. Its new tasks run on one node if their constraints and volumes allow it${except}. ${addresses}`];
};
