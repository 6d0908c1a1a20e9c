// Encrypts a text for the holder of a secret, with only a public key (X25519, then a sealed box). So the leader can give new
// data keys to a manager that is down, without knowing that manager's secret.

import { createPrivateKey, createPublicKey, diffieHellman, type KeyObject, randomBytes } from "node:crypto";
import { attempt } from "#base/attempt.ts";
import { type Box, type BoxKey, boxKey, openBox, sealBox } from "#base/node/sealed-box.ts";

const PURPOSE = "etcd envelope 1";
/** Precedes the 32 bytes of a private key (RFC 8410, section 7). */
const PKCS8_HEADER = Buffer.from("302e020100300506032b656e04220420", "hex");

/** `sender` is a public key that is used once. That of the recipient stays hidden, because it suffices to forge an envelope. */
export type Envelope = Box & { readonly sender: string };

export const newSecret = (): string => randomBytes(32).toString("base64");

const privateKeyOf = (secret: string): KeyObject => {
  const key = Buffer.concat([PKCS8_HEADER, boxKey(Buffer.from(secret), "etcd reader").key]);
  return createPrivateKey({ key, format: "der", type: "pkcs8" });
};

export const publicKeyOf = (secret: string): string => privateKeyOf(secret).export({ format: "jwk" }).x!;

const sharedKey = (secret: string, x: string): BoxKey => {
  const publicKey = createPublicKey({ key: { kty: "OKP", crv: "X25519", x }, format: "jwk" });
  return boxKey(diffieHellman({ privateKey: privateKeyOf(secret), publicKey }), PURPOSE);
};

export const isPublicKey = (text: string): boolean => attempt(() => sharedKey(newSecret(), text)) !== undefined;

export const sealEnvelope = (publicKey: string, content: string): Envelope => {
  const secret = newSecret();
  return { sender: publicKeyOf(secret), ...sealBox(sharedKey(secret, publicKey), content, PURPOSE) };
};

/** Undefined if none is for this secret. Throws if it was modified. */
export const openEnvelope = (secret: string, envelopes: readonly Envelope[]): string | undefined => {
  for (const envelope of envelopes) {
    const key = sharedKey(secret, envelope.sender);
    if (key.id === envelope.key) return openBox(key, envelope, PURPOSE);
  }
  return undefined;
};
