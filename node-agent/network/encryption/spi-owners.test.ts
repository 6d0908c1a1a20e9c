import { expect } from "chai";
import type { EncryptedPeer } from "#net/model/host-networks.ts";
import { createSpiOwners } from "./spi-owners.ts";

const peer = (name: string, ...spis: readonly number[]): EncryptedPeer => ({
  vtep: name,
  cipher: "aes-gcm-128",
  inbound: spis.map((spi) => ({ spi, keyAndSalt: new Uint8Array() })),
  outbound: undefined,
  inUdp: false,
});

describe("peers with the same SPI", () => {
  it("leave it to the one that had it before, wherever the others are in the list", () => {
    const owners = createSpiOwners();
    const steps = [
      { peers: [peer("a", 300), peer("b", 301)], accepted: [peer("a", 300), peer("b", 301)], collides: false },
      { peers: [peer("a", 301, 302), peer("b", 301)], accepted: [peer("a", 302), peer("b", 301)], collides: true },
      {
        peers: [peer("a", 301), peer("c", 303), peer("b", 301)],
        accepted: [peer("a"), peer("c", 303), peer("b", 301)],
        collides: true,
      },
      { peers: [peer("a", 301), peer("b", 304)], accepted: [peer("a", 301), peer("b", 304)], collides: false },
      { peers: [peer("d", 305), peer("e", 305)], accepted: [peer("d", 305), peer("e")], collides: true },
    ];
    for (const { peers, accepted, collides } of steps)
      expect(owners.assign(peers)).to.deep.equal({ accepted, collides });
  });
});
