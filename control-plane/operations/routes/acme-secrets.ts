// The secrets of --acme-dns and --acme-eab-secret, which have lines NAME=VALUE. A problem never quotes their text. Its reason
// completes "the secret …".
import type { Problem } from "#base/errors.ts";
import { MOST_VARIABLE_BYTES, readVariables } from "#base/text/variables.ts";
import { isAddress } from "#net/model/cidr.ts";

/** The provider that runs a program of the user. All others are those of lexicon. */
export const EXEC_PROVIDER = "exec";

export const ACME_SECRET_LIMITS = { bytes: MOST_VARIABLE_BYTES, resolvers: 8, waitSeconds: 3_600 } as const;
const DEFAULT_WAIT_SECONDS = 120;

export type DnsSettings = {
  /** The environment of the provider's program, without the settings below. */
  readonly variables: Readonly<Record<string, string>>;
  readonly execPath: string;
  /** Empty: those of the leader's host. */
  readonly resolvers: readonly string[];
  /** How long a record may take to reach the authoritative servers. */
  readonly waitMs: number;
};

export type ExternalAccount = { readonly kid: string; readonly hmacKey: string };

export const readDnsSettings = (provider: string, data: Buffer): DnsSettings | Problem => {
  const read = readVariables(data);
  if ("reason" in read) return read;
  const { EXEC_PATH: execPath = "", TSWARM_DNS_RESOLVERS, TSWARM_DNS_WAIT, ...variables } = Object.fromEntries(read);
  if (provider === EXEC_PROVIDER && !execPath.startsWith("/"))
    return {
      reason: "has no absolute path in EXEC_PATH",
      remedy: "Add a line like EXEC_PATH=/usr/local/bin/set-record",
    };
  if (Object.keys(variables).some((name) => name.startsWith("TSWARM_")))
    return { reason: "has an unknown setting of tswarm", remedy: "Use TSWARM_DNS_RESOLVERS or TSWARM_DNS_WAIT" };
  const resolvers = TSWARM_DNS_RESOLVERS?.split(",").map((address) => address.trim()) ?? [];
  if (resolvers.length > ACME_SECRET_LIMITS.resolvers || !resolvers.every(isAddress))
    return {
      reason: "has an invalid TSWARM_DNS_RESOLVERS",
      remedy: `Write up to ${ACME_SECRET_LIMITS.resolvers} IP addresses, with commas between them`,
    };
  const seconds = Number(TSWARM_DNS_WAIT ?? DEFAULT_WAIT_SECONDS);
  if (!Number.isInteger(seconds) || seconds < 1 || seconds > ACME_SECRET_LIMITS.waitSeconds)
    return {
      reason: "has an invalid TSWARM_DNS_WAIT",
      remedy: `Write 1 to ${ACME_SECRET_LIMITS.waitSeconds}, in seconds`,
    };
  return { variables, execPath, resolvers, waitMs: seconds * 1_000 };
};

export const readExternalAccount = (data: Buffer): ExternalAccount | Problem => {
  const read = readVariables(data);
  if ("reason" in read) return read;
  const [kid, hmacKey] = [read.get("EAB_KID"), read.get("EAB_HMAC_KEY")];
  const remedy = "Write the authority's values in two lines: EAB_KID=… and EAB_HMAC_KEY=…";
  if (!kid || !hmacKey) return { reason: `has no ${kid ? "EAB_HMAC_KEY" : "EAB_KID"}`, remedy };
  if (!/^[\w+/-]+={0,2}$/.test(hmacKey)) return { reason: "has an EAB_HMAC_KEY that is not in base64url", remedy };
  return { kid, hmacKey };
};
