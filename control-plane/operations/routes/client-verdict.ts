// Whether a proxy can serve a user's certificate, and a client accepts it. A handshake decides that. The managers don't know
// which CAs the real clients trust, so this client trusts the top of the chain in the file.
import { attempt } from "#base/attempt.ts";
import type { Problem } from "#base/errors.ts";
import { type HandshakeFailure, handshake } from "#base/node/handshake.ts";
import type { KeyAndChain } from "#base/node/key-and-chain.ts";
import { printable } from "#base/text/printable.ts";

type Certificate = KeyAndChain["leaf"];

/** A CA's clock may be ahead of the leader's. */
const CLOCK_TOLERANCE_MS = 5 * 60_000;
/** The OID of the extension with proofs of Certificate Transparency (RFC 6962), in DER. */
const TRANSPARENCY_OID = Buffer.from("060a2b06010401d679020402", "hex");
const FULL_CHAIN = "Use the chain that the CA has delivered with it: cat privkey.pem fullchain.pem";

const beginOf = (certificate: Certificate): number => certificate.validFromDate.getTime();
const endOf = (certificate: Certificate): number => certificate.validToDate.getTime();
const isTooEarly = (certificate: Certificate, now: number): boolean => beginOf(certificate) > now + CLOCK_TOLERANCE_MS;
const isCurrent = (certificate: Certificate, now: number): boolean =>
  !isTooEarly(certificate, now) && now < endOf(certificate);

/** Reading a key of an unknown type throws. */
const isSignedBy = (certificate: Certificate, issuer: Certificate): boolean =>
  attempt(() => certificate.verify(issuer.publicKey)) === true;
const isSelfSigned = (certificate: Certificate): boolean => isSignedBy(certificate, certificate);
/** The last part of a distinguished name, which usually is the common name. */
const shortName = (name = ""): string => `"${printable(name.split("\n").at(-1)!.replace(/^CN=/, ""))}"`;

/** The leaf and its issuers, as far as the file has them. Like clients, this prefers those that are valid. */
const pathOf = ({ leaf, chain }: KeyAndChain, now: number): Certificate[] => {
  const path = [leaf];
  for (let last = leaf; !isSelfSigned(last);) {
    const issuers = chain.filter((other) => !path.includes(other) && isSignedBy(last, other));
    const issuer = issuers.find((other) => isCurrent(other, now)) ?? issuers[0];
    if (issuer === undefined) break;
    path.push(issuer);
    last = issuer;
  }
  return path;
};

/**
 * Chains often end with a copy of their root that an older root has signed. Clients have the root itself, so they ignore that
 * the copy has expired. It looks like any CA above the leaf's issuer, unless a valid root follows it.
 */
const withoutCrossSigned = (path: readonly Certificate[], now: number): readonly Certificate[] => {
  const top = path.at(-1)!;
  if (isSelfSigned(top) && isCurrent(top, now)) return path;
  const copy = path.findIndex((each, depth) => depth >= 2 && !isCurrent(each, now) && !isSelfSigned(each));
  return copy < 0 ? path : path.slice(0, copy);
};

/** A private CA may sign with its root, which the file need not have. Public CAs never do, and only they add proofs. */
const issuerProblem = ({ leaf, chain }: KeyAndChain, path: readonly Certificate[]): Problem | undefined => {
  if (path.length > 1 || isSelfSigned(leaf)) return undefined;
  const issuer = shortName(leaf.issuer);
  if (chain.length > 0) return { reason: `has a chain without the certificate's issuer ${issuer}`, remedy: FULL_CHAIN };
  if (!leaf.raw.includes(TRANSPARENCY_OID)) return undefined;
  return { reason: `lacks the intermediate certificate ${issuer}`, remedy: FULL_CHAIN };
};

/** The handshake would fail too, but without naming the certificate and the date. */
const dateProblem = (path: readonly Certificate[], now: number): Problem | undefined => {
  const invalid = path.find((certificate) => !isCurrent(certificate, now));
  if (invalid === undefined) return undefined;
  const isLeaf = invalid === path[0];
  const which = isLeaf ? "a certificate" : `a CA certificate ${shortName(invalid.subject)}`;
  if (Number.isNaN(beginOf(invalid) + endOf(invalid)))
    return { reason: `has ${which} with a malformed date`, remedy: "Have it issued again" };
  if (isTooEarly(invalid, now)) {
    const remedy = "Use it from then on, or check the clocks of the managers";
    return { reason: `has ${which} that is not valid before ${invalid.validFromDate.toISOString()}`, remedy };
  }
  const remedy = isLeaf ? "Renew it" : "Use the CA's present chain";
  return { reason: `has ${which} that expired at ${invalid.validToDate.toISOString()}`, remedy };
};

const explain = (failure: HandshakeFailure): Problem => {
  switch (failure.kind) {
    case "weak":
      return { reason: "has a weak key or signature", remedy: "Use ECDSA or RSA with at least 2048 bits, and SHA-256" };
    case "usage":
      return {
        reason: "has a certificate whose key usage forbids signing",
        remedy: "Have it issued with the key usage digitalSignature",
      };
    case "key":
      return {
        reason: `has a key with which a TLS handshake fails (${failure.text})`,
        remedy: "Use ECDSA with P-256 or P-384, or RSA",
      };
    case "chain":
      return {
        reason: `has a certificate that clients refuse (${failure.text})`,
        remedy: "Have it issued for a TLS server, by a CA that may sign for its names",
      };
  }
};

const judge = (read: KeyAndChain, now: number): Problem | undefined => {
  const path = withoutCrossSigned(pathOf(read, now), now);
  const problem = dateProblem(path, now) ?? issuerProblem(read, path);
  if (problem !== undefined) return problem;
  const chain = [read.leaf, ...read.chain];
  const failure = handshake({ key: read.key, chain, trusted: path.at(-1)!, now: Math.max(now, ...path.map(beginOf)) });
  return failure && explain(failure);
};

/** One operation may ask for hundreds of routes with the same secret. */
const latest = new WeakMap<KeyAndChain, { readonly now: number; readonly problem: Problem | undefined }>();

/** Why clients could not connect at the time `now`, whatever the host. The reason completes "the secret …". */
export const clientProblem = (read: KeyAndChain, now: number): Problem | undefined => {
  if (latest.get(read)?.now !== now) latest.set(read, { now, problem: judge(read, now) });
  return latest.get(read)!.problem;
};
