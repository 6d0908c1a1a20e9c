// Derives the keys with which two nodes encrypt overlay packets. Each node has a key pair (X25519, RFC 7748) for each
// epoch, and publishes its public half. Both ends compute the same shared secret, and from it a key for each direction
// (HKDF with SHA-256, RFC 5869). So managers know no key, and a stolen node only reveals its own.
//
// Everything that identifies the connection goes into the derivation: the cluster, the epoch, the cipher, and for sender
// and receiver the id, the address and the public key. A change of any of these gives other keys and another SPI.
import {
  createHmac,
  createPrivateKey,
  createPublicKey,
  diffieHellman,
  generateKeyPairSync,
  hkdfSync,
  type KeyObject,
  randomBytes,
} from "node:crypto";
import { CIPHERS, type Cipher, FIRST_SPI, SALT_BYTES } from "#net/model/encryption.ts";
import type { EspKey } from "#net/model/host-networks.ts";

/** What others have to know of a node to exchange packets with it in one epoch. */
export type PublicHalf = {
  readonly nodeId: string;
  readonly vtep: string;
  /** 32 bytes. */
  readonly publicKey: Uint8Array;
  /** Random bytes. They decide which SPIs the node expects from its peers. */
  readonly spiSalt: Uint8Array;
};

export type Connection = { readonly clusterId: string; readonly epoch: number; readonly cipher: Cipher };

const SPI_SALT_BYTES = 16;
const LABEL = "tswarm esp 1";

export const newKeyPair = () => {
  const { privateKey } = generateKeyPairSync("x25519");
  return { privateKey, publicKey: publicKeyOf(privateKey), spiSalt: randomBytes(SPI_SALT_BYTES) };
};

export const publicKeyOf = (privateKey: KeyObject): Buffer =>
  Buffer.from(createPublicKey(privateKey).export({ format: "jwk" }).x!, "base64url");

/** The 32 bytes of a private key, for storage. */
export const privateKeyBytes = (privateKey: KeyObject): Buffer =>
  Buffer.from(privateKey.export({ format: "jwk" }).d!, "base64url");

/** The reverse of `privateKeyBytes`. */
export const privateKeyFrom = (bytes: Buffer): KeyObject => {
  // The prefix of a private key in PKCS #8 (RFC 8410 section 7).
  const prefix = Buffer.from("302e020100300506032b656e04220420", "hex");
  return createPrivateKey({ key: Buffer.concat([prefix, bytes]), format: "der", type: "pkcs8" });
};

/**
 * The secret that two nodes share, from which `espKey` derives keys. Throws if the peer's public key is not valid: the
 * result would not be secret.
 */
export const sharedSecret = (privateKey: KeyObject, peerKey: Uint8Array): Buffer => {
  const x = Buffer.from(peerKey).toString("base64url");
  return diffieHellman({
    privateKey,
    publicKey: createPublicKey({ key: { kty: "OKP", crv: "X25519", x }, format: "jwk" }),
  });
};

/** The key for packets from `sender` to `receiver`. */
export const espKey = (secret: Uint8Array, on: Connection, sender: PublicHalf, receiver: PublicHalf): EspKey => {
  const info = joined([
    LABEL,
    on.cipher,
    String(on.epoch),
    ...[sender, receiver].flatMap(({ nodeId, vtep, publicKey }) => [nodeId, vtep, publicKey]),
  ]);
  const length = CIPHERS[on.cipher].keyBytes + SALT_BYTES;
  return {
    keyAndSalt: new Uint8Array(hkdfSync("sha256", secret, on.clusterId, info, length)),
    spi: spiOf(createHmac("sha256", receiver.spiSalt).update(info).digest()),
  };
};

const spiOf = (digest: Buffer): number => {
  const value = digest.readUInt32BE();
  return value < FIRST_SPI ? value + FIRST_SPI : value;
};

/** Joins fields of any length so that no two lists have the same result. */
const joined = (fields: readonly (string | Uint8Array)[]): Buffer =>
  Buffer.concat(
    fields.flatMap((field) => {
      const bytes = Buffer.from(field);
      const length = Buffer.alloc(2);
      length.writeUInt16BE(bytes.length);
      return [length, bytes];
    }),
  );
