// Reads the CA of a test cluster, to make certificates that no manager would issue. The CA's key is part of a backup,
// which only managers can create.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { KeyAndCertificate } from "#base/node/pki.ts";
import { stateOf } from "#control-plane/store/backup-file/contents.ts";
import { decodeBackup } from "#control-plane/store/backup-file/format.ts";
import { type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";

/** Returns the CA's key and certificate, and the id of the cluster. */
export const caOfCluster = async (
  cluster: TestCluster,
): Promise<KeyAndCertificate & { readonly clusterId: string }> => {
  const file = join(cluster.layout.dir, "cluster.backup");
  tsctl(cluster.layout.nodes[0]!, "cluster", "backup", file);
  const pieces = (async function* () {
    yield readFileSync(file);
  })();
  const { id, caCertificatePem, caKeyPem } = stateOf(await decodeBackup(pieces)).cluster()!;
  return { clusterId: id, keyPem: caKeyPem.toString(), certificatePem: caCertificatePem.toString() };
};
