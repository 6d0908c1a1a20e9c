import { createHash } from "node:crypto";

/** What the managers store of a user's token, or of a viewer's certificate in DER: the SHA-256 in hex. */
export const credentialOf = (tokenOrCertificate: string | Uint8Array): string =>
  createHash("sha256").update(tokenOrCertificate).digest("hex");
