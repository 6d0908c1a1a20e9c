import { createPrivateKey, X509Certificate } from "node:crypto";
import { splitCertificates } from "#base/node/pki.ts";
import { printable } from "#base/text/printable.ts";
import type { IssuedCertificate } from "#proto/gen/certificate.ts";

export type ChainDetails = Pick<IssuedCertificate, "issuer" | "notBefore" | "notAfter">;

/** Describes the first certificate in `pem`. Throws if there is none. */
export const readChain = (pem: string | Uint8Array): ChainDetails => {
  const { issuer, validFromDate, validToDate } = new X509Certificate(pem);
  return {
    issuer: printable(/^CN=(.*)$/m.exec(issuer)?.[1] ?? issuer),
    notBefore: Math.max(0, validFromDate.getTime()),
    notAfter: Math.max(0, validToDate.getTime()),
  };
};

type Received = Pick<IssuedCertificate, "chainPem" | "keyPem" | "directory">;

/** Throws if the chain is of no use for the host, so that it never replaces one that works. */
export const acceptChain = (
  host: string,
  { chainPem, keyPem, directory }: Received,
  now: number,
): IssuedCertificate => {
  const chain = splitCertificates(chainPem).map((pem) => new X509Certificate(pem));
  const [leaf] = chain;
  if (leaf === undefined) throw new Error("the answer has no certificate");
  if (!leaf.subjectAltName?.split(", ").includes(`DNS:${host}`)) throw new Error("it is for another name");
  if (!leaf.checkPrivateKey(createPrivateKey(keyPem))) throw new Error("it is for another key");
  const details = readChain(leaf.raw);
  if (details.notAfter <= now) throw new Error("it has already expired by the leader's clock");
  return { ...details, chainPem: chain.join(""), keyPem: `${keyPem.trim()}\n`, directory, receivedAt: now };
};
