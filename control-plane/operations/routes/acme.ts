// Validates the settings of the certificate authority.
import { readCaBundle } from "#base/node/key-and-chain.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { AcmeConfig } from "#proto/gen/route.ts";
import { isLetsEncrypt } from "#proto/model/certificate.ts";
import { isNot } from "#proto/model/reasons.ts";
import type { Issues } from "#specs/issues.ts";

/** In characters. */
export const ACME_LIMITS = { email: 254, directory: 2_000, caPem: 64_000 } as const;

/** One address that a mailto: URL can have as it is (RFC 8555 section 7.3). */
const EMAIL = /^[\w.+'=~-]+@[a-z\d-]+(\.[a-z\d-]+)+$/i;

const checkDirectory = (issues: Issues, directory: string): void => {
  const url = URL.parse(directory);
  if (url?.username || url?.password)
    issues.add("acme.directory", "it has credentials, which all viewers of the cluster would see", "Remove them");
  else if (url === null || !/^https:\/\/[!-~]+$/i.test(directory))
    issues.add("acme.directory", isNot(directory, "an HTTPS URL"), 'Write it like "https://ca.example.com/directory"');
};

/** Settings that are stored already pass, so that they prevent no other change. */
const checkContact = (issues: Issues, acme: AcmeConfig, before: AcmeConfig | undefined): void => {
  const { email, directory } = acme;
  if (!EMAIL.test(email)) {
    issues.add("acme.email", isNot(email, "an email address"), 'Write one, in ASCII, like "ops@example.com"');
    return;
  }
  const isStored = email === before?.email && directory === before.directory;
  if (!isStored && isLetsEncrypt(acme) && /@example\.(com|net|org)$/i.test(email))
    issues.add("acme.email", `Let's Encrypt refuses addresses at ${email.split("@")[1]}`, "Use your own address");
};

/** Returns the settings as they are stored. */
export const checkAcme = (issues: Issues, tx: ReadTx, acme: AcmeConfig | undefined): AcmeConfig | undefined => {
  if (acme === undefined || !Object.values(acme).some(Boolean)) return undefined;
  for (const [field, most] of Object.entries(ACME_LIMITS)) {
    const { length } = acme[field as keyof typeof ACME_LIMITS];
    if (!issues.check(length <= most, `acme.${field}`, `it has ${length} characters`, `Use at most ${most}`))
      return acme;
  }
  if (acme.email !== "") checkContact(issues, acme, tx.cluster()?.spec?.acme);
  if (acme.directory !== "") checkDirectory(issues, acme.directory);
  const caPem = acme.caPem && readCaBundle(acme.caPem);
  if (typeof caPem === "string") return { ...acme, caPem };
  issues.add("acme.caPem", `it ${caPem.reason}`, caPem.remedy);
  return acme;
};
