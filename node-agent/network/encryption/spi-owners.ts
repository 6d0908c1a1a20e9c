// The kernel finds the key of a packet by its SPI alone, so a node can't accept packets of two peers with the same SPI. This
// happens by chance, or because a peer has tried keys until it got the SPI of another one.
import type { EncryptedPeer } from "#net/model/host-networks.ts";

export const createSpiOwners = () => {
  /** The address of each SPI's owner. */
  let owners: ReadonlyMap<number, string> = new Map();
  return {
    /**
     * Leaves each SPI to one peer: the one that had it at the last call, else the first one.
     * @return the peers without the other keys, and whether there were any
     */
    assign(peers: readonly EncryptedPeer[]): { accepted: readonly EncryptedPeer[]; collides: boolean } {
      const next = new Map<number, string>();
      let collides = false;
      for (const { vtep, inbound } of peers)
        for (const { spi } of inbound) {
          collides ||= next.has(spi);
          if (!next.has(spi) || owners.get(spi) === vtep) next.set(spi, vtep);
        }
      owners = next;
      if (!collides) return { accepted: peers, collides };
      const own = ({ vtep, inbound }: EncryptedPeer) => inbound.filter(({ spi }) => next.get(spi) === vtep);
      return { accepted: peers.map((peer) => ({ ...peer, inbound: own(peer) })), collides };
    },
  };
};
