// 0.1.0 has listed the nodes' addresses in the ingress network, in a field that `Network` no longer has. Each node gets
// its address from there, because another one would break connections.
import { BinaryReader } from "@bufbuild/protobuf/wire";
import { IngressAddress } from "#proto/gen/types.ts";
import type { Migration } from "./migration.ts";

/** Field 7, length-delimited. */
const LIST_TAG = (7 << 3) | 2;

export const listedAddresses: Migration<"network"> = {
  name: "listed addresses",
  table: "network",
  rewrite(tx, { _unknownFields = {}, ...network }) {
    const { [LIST_TAG]: list, ...others } = _unknownFields;
    if (list === undefined) return;
    const isFree = (address: string): boolean => address === "" || tx.addressHolder(network.id, address) === undefined;
    for (const entry of list) {
      // An entry has the same fields, except that the first one is the id of the node.
      const { networkId: nodeId, ipv4, ipv6 } = IngressAddress.decode(new BinaryReader(entry).bytes());
      const node = tx.get("node", nodeId);
      if (node === undefined || node.ingress !== undefined || !isFree(ipv4) || !isFree(ipv6)) continue;
      tx.put("node", { ...node, ingress: { networkId: network.id, ipv4, ipv6 } });
    }
    tx.put("network", Object.keys(others).length === 0 ? network : { ...network, _unknownFields: others });
  },
};
