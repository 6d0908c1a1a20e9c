// The settings of a datastore.
import { fieldError, type Issue, issueOf, type TswarmError } from "#base/errors.ts";
import type { Datastore } from "#proto/gen/datastore.ts";
import type { Cluster } from "#proto/gen/types.ts";

export const DEFAULT_PREFIX = "/tswarm";
export const MAX_ENDPOINTS = 9;
export const MAX_PREFIX_LENGTH = 128;
export const MAX_TLS_FILE_BYTES: number = 512 << 10;

export const ENDPOINTS_REMEDY = "Write it like etcd://10.0.0.1:2379,etcd2.example.com:2379,[fd00::3]:2379";

export const isEndpoint = (text: string): boolean => {
  const port = Number(/^(?:[\w.-]{1,253}|\[[\da-f:.]{2,45}\]):(\d{1,5})$/i.exec(text)?.[1]);
  return port >= 1 && port <= 65_535;
};

export const datastoreIssues = ({ endpoints, prefix, caPem, certPem, keyPem }: Datastore): Issue[] => {
  const issues: Issue[] = [];
  if (endpoints.length === 0 || endpoints.length > MAX_ENDPOINTS || !endpoints.every(isEndpoint))
    issues.push(issueOf("datastore", `it must have 1 to ${MAX_ENDPOINTS} addresses of etcd`, ENDPOINTS_REMEDY));
  if (!/^[\w./-]+$/.test(prefix) || prefix.length > MAX_PREFIX_LENGTH) {
    const reason = `it must have 1 to ${MAX_PREFIX_LENGTH} letters, digits or characters of "/._-"`;
    issues.push(issueOf("datastore-prefix", reason, "Write it like /tswarm/production"));
  }
  if ((certPem === "") !== (keyPem === ""))
    issues.push(
      issueOf(
        certPem ? "datastore-key" : "datastore-cert",
        "it is missing",
        "Give both --datastore-cert and --datastore-key",
      ),
    );
  for (const [field, pem] of Object.entries({
    "datastore-ca": caPem,
    "datastore-cert": certPem,
    "datastore-key": keyPem,
  }))
    if (pem.length > MAX_TLS_FILE_BYTES)
      issues.push(issueOf(field, `it has more than ${MAX_TLS_FILE_BYTES >> 10} KiB`, "Give a file in PEM format"));
  return issues;
};

/** Empty fields of `change` stay as they are. The prefix always does. */
export const changedDatastore = (before: Datastore, change: Datastore): Datastore => ({
  endpoints: change.endpoints.length > 0 ? change.endpoints : before.endpoints,
  prefix: before.prefix,
  tls: before.tls || change.tls,
  caPem: change.caPem || before.caPem,
  certPem: change.certPem || before.certPem,
  keyPem: change.keyPem || before.keyPem,
});

/** What opens the data in etcd when all managers are lost. Whoever has it could already become a manager, or unlock one. */
export const recoverySecretOf = ({
  unlockKey,
  joinTokenManager,
}: Pick<Cluster, "unlockKey" | "joinTokenManager">): string => unlockKey || joinTokenManager;

export const noLogToRecover = (): TswarmError =>
  fieldError(
    "conflict",
    "cluster",
    "it keeps its state in etcd, so one manager is enough and has no log to recover",
    "If etcd is lost, restore it from its snapshot, or run `tsctl cluster restore --in-place` with a backup",
  );
