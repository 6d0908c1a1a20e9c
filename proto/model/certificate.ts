// Who issues the certificate of a host, and why that can fail.
import type { AcmeConfig } from "#proto/gen/route.ts";

const LETS_ENCRYPT = "https://acme-v02.api.letsencrypt.org/directory";

/** Reserved names, and those that private networks commonly use (RFC 6762 appendix G). */
const LOCAL_SUFFIX = /(^|\.)(test|internal|localhost|local|home\.arpa|lan|home|corp|intranet|private|localdomain)$/;

/** Whether no public authority issues certificates for the name. */
export const isLocalName = (host: string): boolean => !host.includes(".") || LOCAL_SUFFIX.test(host);

export const isWildcard = (host: string): boolean => host.startsWith("*");

/** The wildcard that covers a host. Undefined for a wildcard, and directly below a top-level domain. */
export const wildcardOf = (host: string): string | undefined =>
  isWildcard(host) || host.split(".").length < 3 ? undefined : host.replace(/^[^.]+/, "*");

/** Its staging server counts too. */
export const isLetsEncrypt = ({ directory }: AcmeConfig): boolean =>
  URL.parse(directory || LETS_ENCRYPT)?.hostname.endsWith(".letsencrypt.org") ?? false;

/**
 * The authority for a host, with its directory filled in. Undefined for the local CA. An own authority is also asked for the
 * local names that it could validate, because those are the reason to run one.
 */
export const authorityFor = <T extends AcmeConfig>(host: string, acme: T | undefined): T | undefined => {
  if (!acme?.email) return undefined;
  const authority = { ...acme, directory: acme.directory || LETS_ENCRYPT };
  if (!isLocalName(host)) return authority;
  if (isLetsEncrypt(acme) || /(^|\.)localhost$/.test(host)) return undefined;
  return isWildcard(host) && !acme.dnsProvider ? undefined : authority;
};

/** By `CertificateFailure.code`. Its message is the summary with details. */
export const CERTIFICATE_FAILURES = {
  name_not_found: {
    summary: "the name does not point here, because DNS has no address for it",
    remedy: "Add an A or AAAA record that leads to the nodes",
  },
  name_points_elsewhere: {
    summary: "the name does not point here",
    remedy: "Make all its A and AAAA records lead to the nodes. Behind NAT, open port 80 and forward it to them",
  },
  private_address: {
    summary: "the name has only private addresses, which the authority can't use",
    remedy: "Give the route `issuer: local`, or let the cluster prove the name with `tsctl cluster update --acme-dns`",
  },
  port_80_closed: {
    summary: "port 80 is closed",
    remedy: "Open port 80 to everybody in all firewalls in front of the nodes",
  },
  rate_limited: {
    summary: "the authority's rate limit is reached",
    remedy:
      "Wait: the cluster tries again when the authority allows it. Many hosts of one domain need a wildcard: see `tsctl cluster update --acme-dns`",
  },
  paused: {
    summary: "the authority has paused orders for the name, because too many have failed",
    remedy: "Repair the cause of those failures, open the authority's link, and run `tsctl route renew HOST`",
  },
  caa: {
    summary: "a CAA record forbids this authority",
    remedy: "Add the authority to the CAA records of the domain",
  },
  name_refused: {
    summary: "the authority refuses the name",
    remedy: "Use a domain that you own, or give the route `issuer: local` or a certificate from a secret",
  },
  account_refused: {
    summary: "the authority refuses the account",
    remedy: "Check --acme-email, --acme-directory and --acme-eab-secret of `tsctl cluster update`",
  },
  authority_down: {
    summary: "the authority is down or unreachable",
    remedy: "Check --acme-directory of `tsctl cluster update`, and that all managers can reach it",
  },
  authority_untrusted: {
    summary: "the authority's own certificate is not trusted",
    remedy: "Give its CA to `tsctl cluster update --acme-ca FILE`",
  },
  wildcard: {
    summary: "the cluster can't order wildcard certificates",
    remedy: "Set --acme-dns of `tsctl cluster update`, or give the route a certificate from a secret",
  },
  dns_provider_failed: {
    summary: "the DNS provider has not created the record of the challenge",
    remedy: "Check --acme-dns of `tsctl cluster update`, the settings in its secret, and its program on all managers",
  },
  dns_record_missing: {
    summary: "DNS does not have the record of the challenge",
    remedy:
      "Check that the secret of --acme-dns may change this zone. For a slow provider, raise TSWARM_DNS_WAIT in it",
  },
  bad_secret: {
    summary: "the secret has no usable certificate",
    remedy: "Put the key and the chain into the secret, in PEM",
  },
  failed: {
    summary: "the certificate could not be issued",
    remedy: "The cluster tries again. If it keeps failing, check --acme-directory of `tsctl cluster update`",
  },
} as const satisfies Record<string, { readonly summary: string; readonly remedy: string }>;

export type CertificateFailureCode = keyof typeof CERTIFICATE_FAILURES;
