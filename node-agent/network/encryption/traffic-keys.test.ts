import { expect } from "chai";
import * as fc from "fast-check";
import { CIPHERS, type Cipher } from "#net/model/encryption.ts";
import {
  type Connection,
  espKey,
  newKeyPair,
  type PublicHalf,
  privateKeyBytes,
  privateKeyFrom,
  publicKeyOf,
  sharedSecret,
} from "./traffic-keys.ts";

const hex = (text: string): Buffer => Buffer.from(text, "hex");

// RFC 7748 section 6.1
const ALICE = privateKeyFrom(hex("77076d0a7318a57d3c16c17251b26645df4c2f87ebc0992ab177fba51db92c2a"));
const BOB = privateKeyFrom(hex("5dab087e624a8a4b79e17f8b83800ee66f3bb1292618b6fd1c2f8b27ff88e0eb"));
const SECRET = "4a5d9d5ba4ce2de1728e3bf480350f25e07e21c947d19e3376f09b3c1e161742";

const alice: PublicHalf = {
  nodeId: "alice",
  vtep: "192.0.2.1",
  publicKey: publicKeyOf(ALICE),
  spiSalt: hex("00112233445566778899aabbccddeeff"),
};
const bob: PublicHalf = {
  nodeId: "bob",
  vtep: "192.0.2.2",
  publicKey: publicKeyOf(BOB),
  spiSalt: hex("ffeeddccbbaa99887766554433221100"),
};
const on: Connection = { clusterId: "cluster", epoch: 7, cipher: "aes-gcm-128" };

describe("keys of two nodes", () => {
  it("begin with the exchange of RFC 7748", () => {
    expect(publicKeyOf(ALICE).toString("hex")).to.match(/^8520f0098930a754/);
    expect(sharedSecret(ALICE, bob.publicKey).toString("hex")).to.equal(SECRET);
    expect(sharedSecret(BOB, alice.publicKey).toString("hex")).to.equal(SECRET);
    expect(privateKeyBytes(ALICE).toString("hex")).to.match(/^77076d0a7318a57d/);
  });

  // Computed with HKDF and HMAC of Python's `cryptography`, from the fields as traffic-keys.ts describes them. All nodes
  // of a cluster must derive the same keys, so a change of these values is a change of the protocol.
  it("are what another implementation derives", () => {
    const shown = (cipher: Cipher, sender: PublicHalf, receiver: PublicHalf) => {
      const { keyAndSalt, spi } = espKey(hex(SECRET), { ...on, cipher }, sender, receiver);
      return `${spi.toString(16)} ${Buffer.from(keyAndSalt).toString("hex")}`;
    };
    expect([
      shown("aes-gcm-128", alice, bob),
      shown("aes-gcm-128", bob, alice),
      shown("aes-gcm-256", alice, bob),
    ]).to.deep.equal([
      "2dadf7a6 581f7191f50ac2a1c0adbd2b5a509625ed49dd05",
      "88bae2f0 350b7b8b5bf38423b73817bfafdcf99bb92da250",
      "b9026c28 0c6250d0f5c831525d3c4a0450a7e7f5a3d549b16fe96130da04edce6c28f38634554d88",
    ]);
  });

  it("change with everything that identifies the connection", async () => {
    const different = (change: (field: string) => string): void => {
      const variants = [
        espKey(hex(SECRET), on, alice, bob),
        espKey(hex(SECRET), on, bob, alice),
        espKey(hex(SECRET), { ...on, cipher: "aes-gcm-256" }, alice, bob),
        espKey(hex(SECRET), { ...on, epoch: 8 }, alice, bob),
        espKey(hex(SECRET), { ...on, clusterId: change(on.clusterId) }, alice, bob),
        espKey(hex(SECRET), on, { ...alice, nodeId: change(alice.nodeId) }, bob),
        espKey(hex(SECRET), on, alice, { ...bob, nodeId: change(bob.nodeId) }),
        espKey(hex(SECRET), on, { ...alice, vtep: change(alice.vtep) }, bob),
        espKey(hex(SECRET), on, alice, { ...bob, publicKey: Buffer.from(change("x")) }),
      ].map(({ keyAndSalt }) => Buffer.from(keyAndSalt).toString("hex").slice(0, 32));
      expect(new Set(variants)).to.have.length(variants.length);
    };
    await fc.assert(fc.property(fc.string({ minLength: 1 }), (added) => different((field) => field + added)));
  });

  it("are the same on both nodes, and have valid SPIs", () => {
    for (const cipher of Object.keys(CIPHERS) as Cipher[])
      for (let i = 0; i < 50; i++) {
        const [a, b] = [newKeyPair(), newKeyPair()];
        const [one, two] = [
          { ...alice, ...a },
          { ...bob, ...b },
        ];
        const key = espKey(sharedSecret(a.privateKey, b.publicKey), { ...on, cipher }, one, two);
        expect(espKey(sharedSecret(b.privateKey, a.publicKey), { ...on, cipher }, one, two)).to.deep.equal(key);
        expect(key.keyAndSalt).to.have.length(CIPHERS[cipher].keyBytes + 4);
        expect(key.spi).to.be.within(256, 2 ** 32 - 1);
      }
  });

  it("are not derived from a public key that makes the secret known", () => {
    expect(() => sharedSecret(ALICE, new Uint8Array(32))).to.throw();
    expect(() => sharedSecret(ALICE, new Uint8Array(5))).to.throw();
  });
});
