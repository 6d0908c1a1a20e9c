// Keys of WireGuard are raw X25519 keys in Base64.

import { createPrivateKey, createPublicKey, generateKeyPairSync } from "node:crypto";

const KEY_BYTES = 32;
/** What precedes the key in PKCS #8 (RFC 8410, section 7). */
const PKCS8_PREFIX = Buffer.from("302e020100300506032b656e04220420", "hex");

const rawKey = (der: Buffer): string => der.subarray(-KEY_BYTES).toString("base64");

export const newWireGuardKey = (): string =>
  rawKey(generateKeyPairSync("x25519").privateKey.export({ format: "der", type: "pkcs8" }));

export const wireGuardPublicKey = (privateKey: string): string => {
  const key = Buffer.concat([PKCS8_PREFIX, Buffer.from(privateKey, "base64")]);
  const publicKey = createPublicKey(createPrivateKey({ key, format: "der", type: "pkcs8" }));
  return rawKey(publicKey.export({ format: "der", type: "spki" }));
};
