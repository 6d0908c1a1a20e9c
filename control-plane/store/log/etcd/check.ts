// Checks the settings of a datastore before anything relies on them. Changes nothing in etcd.
import { createPrivateKey, X509Certificate } from "node:crypto";
import { attempt } from "#base/attempt.ts";
import { fieldError, type Issue, issueOf, TswarmError, throwIfInvalid } from "#base/errors.ts";
import type { Datastore } from "#proto/gen/datastore.ts";
import { KVDefinition } from "#proto/gen/etcd.ts";
import { datastoreIssues } from "#proto/model/datastore.ts";
import { Connection } from "./connection.ts";
import { failureOf } from "./errors.ts";
import { hasLease, Layout } from "./layout.ts";
import { PART_BYTES } from "./records.ts";

const CHECK_MS = 4_000;
/** Also tests the link: each part must pass within a second. */
const PROBE_BYTES = (PART_BYTES * CHECK_MS) / 1_000;

function* certificateIssues({ caPem, certPem, keyPem }: Datastore, now: number): Generator<Issue> {
  const noCertificate = "the file has no certificate in PEM format";
  if (caPem !== "" && !attempt(() => new X509Certificate(caPem)))
    yield issueOf("datastore-ca", noCertificate, "Give the file that etcdctl takes as --cacert");
  if (certPem === "") return;
  const certificate = attempt(() => new X509Certificate(certPem));
  const key = attempt(() => createPrivateKey({ key: keyPem, passphrase: "" }));
  const keyRemedy = "Give the file that etcdctl takes as --key";
  if (!certificate) yield issueOf("datastore-cert", noCertificate, "Give the file that etcdctl takes as --cert");
  else if (certificate.validToDate.getTime() < now)
    yield issueOf("datastore-cert", `it has expired on ${certificate.validToDate.toISOString()}`, "Issue a new one");
  if (!key) yield issueOf("datastore-key", "the file has no unencrypted private key in PEM format", keyRemedy);
  else if (certificate?.checkPrivateKey(key) === false)
    yield issueOf("datastore-key", "it does not belong to the certificate", keyRemedy);
}

const remedyFor = (error: unknown, { tls, prefix }: Datastore): string => {
  const { cause } = TswarmError.from(error);
  if (/ECONNREFUSED|UNREACH|Name resolution|Deadline exceeded/.test(String(cause)))
    return "Check the address, that etcd runs there, and that no firewall blocks it";
  if (/unable to (verify|get)|self-signed/.test(String(cause)))
    return "Give the CA of etcd's certificate with --datastore-ca";
  if (/ALTNAME/.test(String(cause))) return "Use a name or address that etcd's certificate has";
  switch (failureOf(error)) {
    case "too large":
      return `Start etcd with a --max-request-bytes of at least ${2 * PROBE_BYTES}`;
    case "refused":
      return `Use etcd's client port. If etcd has users, the one that the certificate names must read and write ${prefix}/`;
    case "full":
      return "Try again afterwards";
    default:
      return tls
        ? "Check that this is etcd's client port with TLS, and that etcd accepts --datastore-cert and --datastore-key"
        : "Check that this is etcd's client port. If etcd uses TLS, add --datastore-ca, --datastore-cert and --datastore-key";
  }
};

/** Returns the id of the etcd cluster. etcd checks the permission and the size of a write even if its condition fails. */
const probe = async (datastore: Datastore, endpoint: string): Promise<string | Issue> => {
  const connection = new Connection(datastore, endpoint);
  const key = new Layout(datastore.prefix).key("probe");
  const request = { compare: [hasLease(key, "1")], success: [{ put: { key, value: Buffer.alloc(PROBE_BYTES) } }] };
  try {
    return (await connection.call(KVDefinition, "txn", request, { deadlineMs: CHECK_MS })).header!.clusterId;
  } catch (error) {
    return issueOf("datastore", `${endpoint}: ${TswarmError.from(error).message}`, remedyFor(error, datastore));
  } finally {
    connection.close();
  }
};

/** Rejects with `invalid` unless every endpoint works: a wrong one would only be noticed when it is needed. */
export const checkDatastore = async (datastore: Datastore, now: number): Promise<void> => {
  throwIfInvalid("The datastore", datastoreIssues(datastore));
  throwIfInvalid("The datastore", [...certificateIssues(datastore, now)]);
  const results = await Promise.all(datastore.endpoints.map((endpoint) => probe(datastore, endpoint)));
  throwIfInvalid(
    "The datastore",
    results.filter((result) => typeof result !== "string"),
  );
  if (new Set(results).size > 1)
    throw fieldError(
      "invalid",
      "datastore",
      "the addresses belong to different etcd clusters",
      "List the members of one",
    );
};
