// Measures the state of a cluster by a backup.
import { createReadStream, readFileSync } from "node:fs";
import { join } from "node:path";
import { SnapshotReader } from "#control-plane/state/snapshot.ts";
import { decodeBackup, openBackup } from "#control-plane/store/backup-file/format.ts";
import { type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";

/** Leaves out the bounded list of command ids, whose size would hide a leak of objects. Each id has a tag and a length. */
export const stateBytes = async (cluster: TestCluster): Promise<number> => {
  const file = join(cluster.layout.dir, "state");
  tsctl(cluster.node("node1"), "cluster", "backup", "--key-file", `${file}.key`, file);
  const { chunks, bytes } = openBackup(
    await decodeBackup(createReadStream(file)),
    readFileSync(`${file}.key`, "utf8").trim(),
  );
  const reader = new SnapshotReader();
  for (const chunk of chunks) reader.add(chunk);
  return reader.finish().header.recentCommandIds.reduce((rest, id) => rest - id.length - 2, bytes);
};
