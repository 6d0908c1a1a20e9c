// 0.1.0 has listed the nodes' addresses in the ingress network, in a field that `Network` no longer has. Each node gets
// its address from there, because another one would break connections.
import { ADDRESS_LIST_TAG, addressesListedIn } from "#proto/model/earlier-shapes.ts";
import type { Migration } from "./migration.ts";

export const listedAddresses: Migration<"network"> = {
  name: "listed addresses",
  table: "network",
  rewrite(tx, stored) {
    const { _unknownFields = {}, ...network } = stored;
    const { [ADDRESS_LIST_TAG]: list, ...others } = _unknownFields;
    if (list === undefined) return;
    const isFree = (address: string): boolean => address === "" || tx.addressHolder(network.id, address) === undefined;
    for (const { nodeId, ipv4, ipv6 } of addressesListedIn(stored)) {
      const node = tx.get("node", nodeId);
      if (node === undefined || node.ingress !== undefined || !isFree(ipv4) || !isFree(ipv6)) continue;
      tx.put("node", { ...node, ingress: { networkId: network.id, ipv4, ipv6 } });
    }
    tx.put("network", Object.keys(others).length === 0 ? network : { ...network, _unknownFields: others });
  },
};
