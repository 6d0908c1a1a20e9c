import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { Network } from "#proto/gen/types.ts";

/** The network as format 1 encoded it, with these IPv4 addresses by node id. */
export const withAddressList = (network: Network, addresses: Readonly<Record<string, string>>): Network => {
  const writer = Network.encode(network, new BinaryWriter());
  const text = WireType.LengthDelimited;
  for (const [nodeId, ipv4] of Object.entries(addresses))
    writer.tag(7, text).fork().tag(1, text).string(nodeId).tag(2, text).string(ipv4).join();
  return Network.decode(writer.finish());
};
