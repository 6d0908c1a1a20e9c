// Finds the nodes with which this node has encrypted networks.
import { overlayOptions } from "#net/model/driver-options.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import type { Peer } from "#node-agent/network/encryption/encryption.ts";

/** Returns each other node once for each cipher, however many networks it shares with this one. */
export const encryptionPeers = (
  { peers, networks }: Pick<View, "peers" | "networks">,
  self: { readonly nodeId: string },
): readonly Peer[] => {
  const found = new Map<string, Peer>();
  for (const { networkId, nodeId, vtep, keys } of peers.values()) {
    const { cipher } = overlayOptions(networks.get(networkId)?.spec?.options ?? {});
    if (cipher !== undefined && nodeId !== self.nodeId)
      found.set(`${cipher} ${nodeId}`, { nodeId, vtep, cipher, keys });
  }
  return [...found.values()];
};
