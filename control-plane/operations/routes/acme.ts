// Validates the settings of the certificate authority.
import { readCaBundle } from "#base/node/key-and-chain.ts";
import type { AcmeConfig } from "#proto/gen/route.ts";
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

/** Returns the settings as they are stored. */
export const checkAcme = (issues: Issues, acme: AcmeConfig | undefined): AcmeConfig | undefined => {
  if (acme === undefined || !Object.values(acme).some(Boolean)) return undefined;
  for (const [field, most] of Object.entries(ACME_LIMITS)) {
    const { length } = acme[field as keyof typeof ACME_LIMITS];
    if (!issues.check(length <= most, `acme.${field}`, `it has ${length} characters`, `Use at most ${most}`))
      return acme;
  }
  if (acme.email !== "" && !EMAIL.test(acme.email))
    issues.add("acme.email", isNot(acme.email, "an email address"), 'Write one, in ASCII, like "ops@example.com"');
  if (acme.directory !== "") checkDirectory(issues, acme.directory);
  const caPem = acme.caPem && readCaBundle(acme.caPem);
  if (typeof caPem === "string") return { ...acme, caPem };
  issues.add("acme.caPem", `it ${caPem.reason}`, caPem.remedy);
  return acme;
};
