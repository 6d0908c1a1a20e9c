// Allocates an address of each family on the ingress network for each node. A node uses it as the source address when
// it forwards connections to published ports to the task's node. While the cluster has routes, its proxy has addresses too.
import type { Tx } from "#control-plane/state/types.ts";
import type { Network } from "#proto/gen/types.ts";
import { addressPair, type Lookups, newLookups } from "./addresses.ts";

/** Gives all nodes addresses on `network` in this field. Without a network, it releases them. */
const assign = (tx: Tx, field: "ingress" | "proxy", network: Network | undefined, lookups: Lookups): void => {
  for (const node of [...tx.all("node")]) {
    if (node.joinKey !== "" || node[field]?.networkId === network?.id) continue;
    const result = network && addressPair(tx, network, lookups);
    if (result !== undefined && "full" in result) return;
    const address = network && result && { networkId: network.id, ...result.pair };
    tx.put("node", { ...node, [field]: address });
  }
};

/**
 * Allocates missing addresses, and releases those on a former ingress network. If the network is full, nodes wait for
 * an address. A node that has only registered gets none, which keeps it out of all node views: its host address is not
 * verified until it opens a session.
 * @param last the last allocated addresses, kept between runs (see `newLookups`)
 */
export const completeNodes = (tx: Tx, last?: Map<string, string>): void => {
  const ingress = tx.ingressNetwork();
  const network = ingress === undefined || ingress.subnets.length === 0 ? undefined : ingress;
  const lookups = newLookups(last);
  assign(tx, "ingress", network, lookups);
  assign(tx, "proxy", tx.hasRoutes() ? network : undefined, lookups);
};
