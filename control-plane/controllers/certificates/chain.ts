import { createPrivateKey, X509Certificate } from "node:crypto";
import { dnsNamesOf } from "#base/node/key-and-chain.ts";
import { splitCertificates } from "#base/node/pki.ts";
import { printable } from "#base/text/printable.ts";
import type { IssuedCertificate } from "#proto/gen/certificate.ts";

export type ChainDetails = Pick<IssuedCertificate, "issuer" | "notBefore" | "notAfter">;

export const detailsOf = ({ issuer, validFromDate, validToDate }: X509Certificate): ChainDetails => ({
  issuer: printable(/^CN=(.*)$/m.exec(issuer)?.[1] ?? issuer),
  notBefore: Math.max(0, validFromDate.getTime()),
  notAfter: Math.max(0, validToDate.getTime()),
});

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
  if (!dnsNamesOf(leaf).includes(host)) throw new Error("it is for another name");
  if (!leaf.checkPrivateKey(createPrivateKey(keyPem))) throw new Error("it is for another key");
  const details = detailsOf(leaf);
  if (details.notAfter <= now) throw new Error("it has already expired by the leader's clock");
  return { ...details, chainPem: chain.join(""), keyPem: `${keyPem.trim()}\n`, directory, receivedAt: now };
};
