// Format 1 listed the nodes' addresses in the ingress network, in a field that `Network` no longer has. Today each node
// has its own. The list exists until a later leader has moved the addresses (control-plane/allocator/node-addresses.ts).
import { BinaryReader } from "@bufbuild/protobuf/wire";
import { IngressAddress, type Network } from "#proto/gen/types.ts";

/** Field 7, length-delimited. */
const LIST_TAG = (7 << 3) | 2;

export const hasAddressList = (network: Network): boolean => network._unknownFields?.[LIST_TAG] !== undefined;

/** The address that the list of format 1 has for a node. */
export const listedAddress = (network: Network, nodeId: string): IngressAddress | undefined => {
  for (const field of network._unknownFields?.[LIST_TAG] ?? []) {
    // An entry has the same fields, except that the first one is the id of the node.
    const { networkId: owner, ipv4, ipv6 } = IngressAddress.decode(new BinaryReader(field).bytes());
    if (owner === nodeId) return { networkId: network.id, ipv4, ipv6 };
  }
  return undefined;
};

export const withoutAddressList = ({ _unknownFields = {}, ...network }: Network): Network => {
  const { [LIST_TAG]: _, ...others } = _unknownFields;
  return Object.keys(others).length === 0 ? network : { ...network, _unknownFields: others };
};
