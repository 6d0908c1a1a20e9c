import type { NodeIdentity } from "#base/node/identity-files.ts";
import { readCertificate } from "#base/node/pki.ts";
import type { Identity } from "#node-agent/cluster/membership/state/node-state.ts";
import type { IssueCertificateResponse } from "#proto/gen/ca.ts";

/** Adds the contents of the certificate. */
export const identityOf = (identity: NodeIdentity): Identity => ({
  ...identity,
  ...readCertificate(identity.certificatePem),
});

/** Returns the node's identity with the certificate that a manager has issued for its key. */
export const issuedIdentity = (keyPem: string, answer: IssueCertificateResponse): Identity =>
  identityOf({
    keyPem,
    certificatePem: answer.certificatePem.toString(),
    caPem: answer.caCertificatePem.toString(),
  });
