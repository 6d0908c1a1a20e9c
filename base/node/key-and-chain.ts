// Reads the PEM files of users: a private key with its certificate chain, or CA certificates. The results depend only on the
// input, and never quote it.
import { createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import { attempt } from "#base/attempt.ts";
import type { Problem } from "#base/errors.ts";
import { decodeLoosely } from "#base/text/decode-text.ts";

export const MAX_CHAIN_LENGTH = 10;
/** Key and chain reach HAProxy in one command, which must fit into one of its buffers. */
export const MAX_PEM_BYTES = 15_000;

/** `pem` has the key in PKCS#8, its certificate `leaf`, and the other certificates `chain`. */
export type KeyAndChain = {
  readonly pem: string;
  readonly key: KeyObject;
  readonly leaf: X509Certificate;
  readonly chain: readonly X509Certificate[];
};

const BLOCK = /-----BEGIN ([A-Z\d ]{1,40})-----([^-]*)(-----END \1-----)?/g;
const JOIN = "Join the key and the chain in PEM format: cat privkey.pem fullchain.pem";
const COPY = "Copy the file again, with all its lines";

/** The blocks with such a label, without the spaces that editors add. One without an end is "", which no parser accepts. */
const blocksOf = (text: string, suffix: string): string[] =>
  [...text.matchAll(BLOCK)]
    .filter(([, label]) => label!.endsWith(suffix))
    .map(([, label, body, end]) => {
      const lines = body!.replace(/\s/g, "").match(/.{1,64}/g) ?? [];
      return end === undefined ? "" : [`-----BEGIN ${label}-----`, ...lines, end, ""].join("\n");
    });

const readCertificates = (blocks: readonly string[]): X509Certificate[] | Problem => {
  const read = blocks.map((block) => attempt(() => new X509Certificate(block)));
  const damaged = read.indexOf(undefined);
  if (damaged < 0) return read as X509Certificate[];
  return { reason: `has a damaged certificate (number ${damaged + 1})`, remedy: COPY };
};

const readKey = (text: string): KeyObject | Problem => {
  if (/BEGIN ENCRYPTED PRIVATE KEY|Proc-Type: *4,ENCRYPTED/.test(text))
    return { reason: "has an encrypted key", remedy: "Remove the passphrase: openssl pkey -in FILE" };
  const [block, ...others] = new Set(blocksOf(text, "PRIVATE KEY"));
  if (block === undefined) return { reason: "has no private key", remedy: JOIN };
  if (others.length > 0) return { reason: "has several private keys", remedy: "Keep only that of the certificate" };
  return attempt(() => createPrivateKey(block)) ?? { reason: "has a damaged private key", remedy: COPY };
};

const parse = (data: Buffer): KeyAndChain | Problem => {
  // Comments between the blocks may have any encoding.
  const text = decodeLoosely(data);
  if (!text.includes("-----BEGIN ")) return { reason: "is not in PEM format", remedy: JOIN };
  const key = readKey(text);
  if ("reason" in key) return key;
  const blocks = [...new Set(blocksOf(text, "CERTIFICATE"))];
  if (blocks.length === 0) return { reason: "has no certificate", remedy: JOIN };
  if (blocks.length > MAX_CHAIN_LENGTH)
    return { reason: `has ${blocks.length} certificates`, remedy: `Use a chain of at most ${MAX_CHAIN_LENGTH}` };
  const certificates = readCertificates(blocks);
  if ("reason" in certificates) return certificates;
  const leaf = certificates.find((certificate) => certificate.checkPrivateKey(key));
  if (leaf === undefined)
    return { reason: "has a key that matches none of its certificates", remedy: "Use the key of the certificate" };
  const chain = certificates.filter((certificate) => certificate !== leaf);
  const pem = [key.export({ type: "pkcs8", format: "pem" }), leaf, ...chain].join("");
  if (pem.length > MAX_PEM_BYTES) {
    const remedy = "Leave out the root certificate, or use one with fewer names";
    return { reason: `has a key and a chain of more than ${MAX_PEM_BYTES} bytes`, remedy };
  }
  return { pem, key, leaf, chain };
};

const known = new WeakMap<Buffer, KeyAndChain | Problem>();

/** The blocks may have any order, and text between them. The reason of a problem completes "the file …". */
export const readKeyAndChain = (data: Buffer): KeyAndChain | Problem => {
  if (!known.has(data)) known.set(data, parse(data));
  return known.get(data)!;
};

/** The file as proxies get it. Empty if it has a problem. */
export const servedPem = (data: Buffer): string => {
  const read = readKeyAndChain(data);
  return "pem" in read ? read.pem : "";
};

/** The DNS names of a certificate. Like browsers, this ignores the common name. */
export const dnsNamesOf = ({ subjectAltName = "" }: X509Certificate): string[] =>
  subjectAltName.split(", ").flatMap((name) => (name.startsWith("DNS:") ? name.slice(4).toLowerCase() : []));

/** Returns the certificates as plain PEM. The reason of a problem completes "the file …". */
export const readCaBundle = (text: string): string | Problem => {
  const remedy = "Give only the certificates of the CA, in PEM format";
  if (blocksOf(text, "PRIVATE KEY").length > 0) return { reason: "has a private key", remedy };
  const certificates = readCertificates(blocksOf(text, "CERTIFICATE"));
  if ("reason" in certificates) return certificates;
  return certificates.join("") || { reason: "has no certificate", remedy };
};
