import type { BackupSnapshot } from "#proto/gen/types.ts";
import { ownerName } from "#proto/model/backup.ts";
import type { Verb } from "#tsctl/cli.ts";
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
  Time: new Date(at).toISOString().replace(/\.\d+/, ""),
  Size: humanSize(bytes),
  Cluster: clusterId,
});

export const backupLs: Verb = (noun, cli) =>
  listOptions(
    LAYOUT,
    noun.command("ls").alias("list").description("List the snapshots in the repository, oldest first"),
    [],
  )
    .argument("[volume...]", "list only those of these volumes")
    .action(async (volumes: string[], options: ListOptions) => {
      const { snapshots } = await (await cli.control()).listSnapshots({});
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
