// Determines which CA signs certificates and which CAs are trusted. During a rotation there are two CAs. The new one
// signs. The old one has cross-signed it, so that nodes which don't know the new CA yet accept its certificates.
import { certificateDigest, type KeyAndCertificate, type Subject } from "#base/node/pki.ts";
import { issueCertificate } from "#base/node/x509-thread.ts";
import type { Cluster, Node } from "#proto/gen/types.ts";

const DEFAULT_VALIDITY_MS = 90 * 24 * 3600 * 1000;

/** The CA that currently signs certificates. */
export const issuingCa = ({ caCertificatePem, caKeyPem, caRotation }: Cluster): KeyAndCertificate => ({
  certificatePem: (caRotation?.certificatePem ?? caCertificatePem).toString(),
  keyPem: (caRotation?.keyPem ?? caKeyPem).toString(),
});

/** The root certificates that nodes trust, in PEM. The issuing CA's is the first. */
export const trustedRoots = ({ caCertificatePem, caRotation }: Cluster): string =>
  joinPem(caRotation?.certificatePem, caCertificatePem);

const digests = new WeakMap<Buffer, string>();

/** Of the trusted roots. The issuing CA's is the last. */
export const trustedDigests = ({ caCertificatePem, caRotation }: Cluster): string[] =>
  [caCertificatePem, ...(caRotation ? [caRotation.certificatePem] : [])].map((pem) => {
    if (!digests.has(pem)) digests.set(pem, certificateDigest(pem.toString()));
    return digests.get(pem)!;
  });

const joinPem = (...certificates: (Buffer | string | undefined)[]): string =>
  certificates.filter((certificate) => certificate !== undefined).join("\n");

/** What a node needs besides its key. */
export type IssuedCertificate = {
  /** The node's certificate, followed by the cross certificate during a rotation. */
  readonly certificatePem: string;
  /** The trusted roots. */
  readonly caPem: string;
};

/**
 * Issues a certificate for the public key in `csrPem`. Throws `invalid` if that is not a certificate signing request.
 */
export const issueNodeCertificate = async (
  cluster: Cluster,
  csrPem: string,
  subject: Omit<Subject, "clusterId">,
  now: number,
): Promise<IssuedCertificate> => {
  const validity = cluster.spec?.certValidityMs || DEFAULT_VALIDITY_MS;
  const own = await issueCertificate(issuingCa(cluster), csrPem, { ...subject, clusterId: cluster.id }, now, validity);
  return { certificatePem: joinPem(own, cluster.caRotation?.crossCertificatePem), caPem: trustedRoots(cluster) };
};

/**
 * Whether a certificate of `node` is void because of the CA that signed it (`issuer`). Whoever has the key of a
 * replaced CA can still sign certificates with it, and create intermediate CAs. So certificates by a replaced CA are
 * void. During a rotation, those by an unknown CA are void too, and those by the old CA once the node has presented a
 * certificate of the new one.
 *
 * A manager whose state is behind must accept the CA of a later rotation. Otherwise it would refuse the leader from
 * which it learns about that rotation. Its agent knows the names of these CAs from its session (`trusted`). If no
 * rotation is in progress here, TLS has already verified that the issuer is one of them.
 */
export const isSuperseded = (
  { caRotation, replacedCas }: Cluster,
  node: Pick<Node, "issuer">,
  issuer: string,
  trusted: readonly string[],
): boolean => {
  if (caRotation === undefined || replacedCas.includes(issuer)) return replacedCas.includes(issuer);
  if (issuer === caRotation.replaces) return node.issuer === caRotation.name;
  return issuer !== caRotation.name && !trusted.includes(issuer);
};
