// Validates the settings of the certificate authority, and the secrets and routes that depend on them.
import { fieldError, type Problem } from "#base/errors.ts";
import { readCaBundle } from "#base/node/key-and-chain.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { AcmeConfig, Route } from "#proto/gen/route.ts";
import type { SharedFile } from "#proto/gen/types.ts";
import { authorityFor, isLetsEncrypt, isLocalName, isWildcard } from "#proto/model/certificate.ts";
import { objectName } from "#proto/model/object-names.ts";
import { isNot, noSuch } from "#proto/model/reasons.ts";
import { routesOf } from "#proto/model/route.ts";
import type { Issues } from "#specs/issues.ts";
import { EXEC_PROVIDER, readDnsSettings, readExternalAccount } from "./acme-secrets.ts";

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

const SECRET_FLAGS = { dnsSecret: "--acme-dns-secret", eabSecret: "--acme-eab-secret" } as const;
type SecretField = keyof typeof SECRET_FLAGS;
const SECRET_FIELDS = Object.keys(SECRET_FLAGS) as SecretField[];

const secretProblem = (acme: AcmeConfig, field: SecretField, data: Buffer): Problem | undefined => {
  const read = field === "dnsSecret" ? readDnsSettings(acme.dnsProvider ?? "", data) : readExternalAccount(data);
  return "reason" in read ? read : undefined;
};

const checkSecrets = (issues: Issues, tx: ReadTx, acme: AcmeConfig): void => {
  for (const field of SECRET_FIELDS) {
    const name = acme[field];
    if (name === undefined) continue;
    const secret = tx.fileByName("secret", name);
    const problem = secret && secretProblem(acme, field, secret.spec!.data);
    if (problem) issues.add(`acme.${field}`, `secret ${name} ${problem.reason}`, problem.remedy);
    if (!secret) issues.add(`acme.${field}`, noSuch("secret", name), "Create it: tsctl secret create NAME FILE");
  }
};

const checkProvider = (issues: Issues, { dnsProvider, dnsSecret }: AcmeConfig): void => {
  if (dnsProvider === undefined) {
    issues.check(dnsSecret === undefined, "acme.dnsSecret", "there is no DNS provider for it", "Give --acme-dns too");
    return;
  }
  const remedy = `Use ${EXEC_PROVIDER}, or a name from \`lexicon --help\`, such as cloudflare`;
  issues.check(/^[a-z][a-z\d_]{0,63}$/.test(dnsProvider), "acme.dnsProvider", isNot(dnsProvider, "a provider"), remedy);
  issues.check(dnsSecret !== undefined, "acme.dnsProvider", "it needs its settings", "Give --acme-dns-secret too");
};

const isIssuedByCluster = ({ scheme, certificate }: Route): boolean => scheme === "https" && certificate === "";

const needsDns = (route: Route): boolean =>
  isIssuedByCluster(route) && isWildcard(route.host) && !isLocalName(route.host) && route.issuer !== "local";

/** Otherwise the certificates of wildcards would expire months later. */
const checkEndOfDns = (issues: Issues, tx: ReadTx, acme: AcmeConfig): void => {
  if (acme.email === "" || acme.dnsProvider || !tx.cluster()?.spec?.acme?.dnsProvider) return;
  const route = tx.routedServices().flatMap(routesOf).find(needsDns);
  if (route === undefined) return;
  const remedy = "First remove that route, or give it a certificate from a secret";
  issues.add("acme.dnsProvider", `the certificate of ${route.host} can't be renewed without it`, remedy);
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
  checkProvider(issues, acme);
  checkSecrets(issues, tx, acme);
  checkEndOfDns(issues, tx, acme);
  const caPem = acme.caPem && readCaBundle(acme.caPem);
  if (typeof caPem === "string") return { ...acme, caPem };
  issues.add("acme.caPem", `it ${caPem.reason}`, caPem.remedy);
  return acme;
};

/** The settings that name this version of a secret. */
const fieldsWith = (tx: ReadTx, { id }: SharedFile): SecretField[] =>
  SECRET_FIELDS.filter((field) => {
    const name = tx.cluster()?.spec?.acme?.[field];
    return name !== undefined && tx.fileByName("secret", name)?.id === id;
  });

/** Throws TswarmError `invalid` if the settings name the secret, and can't use its next version. */
export const checkAcmeRotation = (tx: ReadTx, secret: SharedFile, data: Buffer): void => {
  for (const field of fieldsWith(tx, secret)) {
    const problem = secretProblem(tx.cluster()!.spec!.acme!, field, data);
    if (problem === undefined) continue;
    const reason = `${objectName(secret)} is the cluster's ${SECRET_FLAGS[field]}, and the new version ${problem.reason}`;
    throw fieldError("invalid", "data", reason, problem.remedy);
  }
};

/** Throws TswarmError `conflict` if the settings name the secret. */
export const refuseAcmeSecret = (tx: ReadTx, secret: SharedFile): void => {
  const [field] = fieldsWith(tx, secret);
  if (field === undefined) return;
  const reason = `${objectName(secret)} is the cluster's ${SECRET_FLAGS[field]}`;
  throw fieldError("conflict", "secret", reason, "First change that setting with `tsctl cluster update`");
};

/** Throws TswarmError `invalid` for a new route whose certificate the cluster can't order. */
export const checkWildcards = (tx: ReadTx, routes: readonly Route[], before: readonly Route[]): void => {
  if (tx.cluster()?.spec?.acme?.dnsProvider) return;
  const known = new Set(before.filter(needsDns).map(({ host }) => host));
  const i = routes.findIndex((route) => needsDns(route) && !known.has(route.host));
  if (i < 0) return;
  throw fieldError(
    "invalid",
    `routes[${i}].host`,
    `the cluster can't order a certificate for the wildcard ${routes[i]!.host} without a DNS provider`,
    "Set one with `tsctl cluster update --acme-dns`, name a secret as the route's certificate, or list the hosts",
  );
};

/** What Let's Encrypt issues for one registered domain in a week. */
const WEEKLY_CERTIFICATES = 50;

/** Without the list of public suffixes, this takes endings such as "co.uk" for one. */
const registeredDomain = (host: string): string =>
  /[^.]+\.(?:(?:co|com|net|org|ac|gov|edu)\.[a-z]{2}|[^.]+)$/.exec(host)![0];

/** Warns if these services alone need more certificates than Let's Encrypt will issue. */
export const rateLimitWarnings = (tx: ReadTx, routes: readonly Route[]): string[] => {
  const acme = tx.cluster()?.spec?.acme;
  if (acme === undefined || acme.dnsProvider || !isLetsEncrypt(acme)) return [];
  const hosts = new Set(routes.filter((route) => isIssuedByCluster(route) && !route.issuer).map(({ host }) => host));
  const due = [...hosts].filter((host) => authorityFor(host, acme) && !tx.get("certificate", host)?.issued?.directory);
  return [...Map.groupBy(due, registeredDomain)]
    .filter(([, { length }]) => length > WEEKLY_CERTIFICATES)
    .map(
      ([domain, { length }]) =>
        `${length} hosts of ${domain} need a certificate, but Let's Encrypt issues only ${WEEKLY_CERTIFICATES} in a week. For one wildcard certificate, see \`tsctl cluster update --acme-dns\``,
    );
};
