// The functions of x509.ts for agents and managers. They run in a thread, because loading their library would block the event
// loop for 0.1 s, and it would occupy 19 MiB until the process ends.
import { createThread } from "#base/node/thread.ts";
import type * as X509 from "#base/node/x509.ts";

const { bind } = createThread<typeof X509>(import.meta.resolve("#base/node/x509-worker.ts"), "certificates");

export const createCa = bind("createCa");
export const crossSign = bind("crossSign");
export const createKeyAndRequest = bind("createKeyAndRequest");
export const issueCertificate = bind("issueCertificate");
export const requestKeyDigest = bind("requestKeyDigest");
export const createKey = bind("createKey");
export const createLocalCa = bind("createLocalCa");
export const issueHostCertificate = bind("issueHostCertificate");
