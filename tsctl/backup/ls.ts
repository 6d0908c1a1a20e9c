import type { ListSnapshotsResponse } from "#proto/gen/control.ts";
import type { BackupSnapshot } from "#proto/gen/types.ts";
import { ownerName } from "#proto/model/backup.ts";
import { type GivenRepository, readRepository, SECRET_FILE_HELP } from "#tsctl/backup/given-repository.ts";
import { snapshotTime } from "#tsctl/backup/snapshot-time.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { humanSize } from "#tsctl/output/human.ts";
import { type ListOptions, listOptions, printList, type Row } from "#tsctl/output/list.ts";

const LAYOUT = {
  headers: {
    ID: "SNAPSHOT",
    Volume: "VOLUME",
    Owner: "OWNER",
    Node: "NODE",
    Time: "TIME",
    Size: "SIZE",
    Cluster: "CLUSTER",
  },
  columns: ["ID", "Volume", "Owner", "Node", "Time", "Size"],
  key: "ID",
};

const toRow = ({ id, volume, owners, node, at, bytes, clusterId }: BackupSnapshot): Row => ({
  ID: id,
  Volume: volume || "(cluster state)",
  Owner: owners.map(ownerName).join(","),
  Node: node,
  Time: snapshotTime(at),
  Size: humanSize(bytes),
  Cluster: clusterId,
});

const readSnapshots = async (cli: Cli, given: GivenRepository): Promise<ListSnapshotsResponse> => {
  if ((given.repository ?? given.secretFile) === undefined) return (await cli.control()).listSnapshots({});
  const repository = await readRepository(cli, given);
  return (await import("#tsctl/backup/local-listing.ts")).listLocally(repository, cli.interrupt());
};

export const backupLs: Verb = (noun, cli) =>
  listOptions(
    LAYOUT,
    noun.command("ls").alias("list").description("List the snapshots in the repository, oldest first"),
    [],
  )
    .argument("[volume...]", "list only those of these volumes")
    .option("--repository <url>", "read this repository with the restic of this machine, without a cluster")
    .option("--secret-file <file>", SECRET_FILE_HELP)
    .action(async (volumes: string[], options: ListOptions & GivenRepository) => {
      const { snapshots, incomplete } = await readSnapshots(cli, options);
      if (incomplete) warn(cli, `the list lacks snapshots that can't be read: ${incomplete}`);
      const chosen = snapshots.filter(({ volume }) => volumes.length === 0 || volumes.includes(volume));
      const unknown = volumes.filter((name) => !chosen.some(({ volume }) => volume === name));
      warn(cli, ...unknown.map((name) => `the repository has no snapshot of volume ${name}`));
      const hasOthers = new Set(chosen.map(({ clusterId }) => clusterId)).size > 1;
      printList(
        cli,
        hasOthers ? { ...LAYOUT, columns: [...LAYOUT.columns, "Cluster"] } : LAYOUT,
        chosen.map(toRow),
        options,
      );
    });
