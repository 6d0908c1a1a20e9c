import { naturalOrder } from "#base/text/natural-order.ts";
import type { Volume } from "#proto/gen/control.ts";
import type { Verb } from "#tsctl/cli.ts";
import { refusedOptions } from "#tsctl/flags/refused-options.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { humanSize } from "#tsctl/output/human.ts";
import { type ListOptions, listOptions, printList, type Row, toFilters } from "#tsctl/output/list.ts";
import { clusterVolumeRefusal } from "#tsctl/volume/cluster-volumes.ts";

const LAYOUT = {
  headers: {
    Driver: "DRIVER",
    Name: "VOLUME NAME",
    Node: "NODE",
    Tasks: "TASKS",
    Owners: "OWNERS",
    Size: "SIZE",
    LastBackup: "LAST BACKUP",
    Links: "LINKS",
    Labels: "LABELS",
    Mountpoint: "MOUNTPOINT",
    Scope: "SCOPE",
  },
  columns: ["Driver", "Name", "Node", "Tasks"],
  key: "Name",
};

const toRow = ({ name, hostname, tasks, owners, sizeBytes, labels, mountpoint, lastBackup }: Volume): Row => ({
  Driver: "local",
  Name: name,
  Node: hostname,
  Tasks: tasks.join(","),
  Owners: owners.join(","),
  Size: sizeBytes === undefined ? "N/A" : humanSize(sizeBytes),
  LastBackup: lastBackup ? new Date(lastBackup.at).toISOString() : "",
  Links: tasks.length,
  Labels: Object.entries(labels)
    .map((label) => label.join("="))
    .join(","),
  Mountpoint: mountpoint,
  Scope: "local",
});

export const volumeLs: Verb = (noun, cli) =>
  listOptions(
    LAYOUT,
    refusedOptions(noun.command("ls"), clusterVolumeRefusal("--cluster"))
      .alias("list")
      .description("List the volumes of all nodes"),
    ["name", "node", "label", "driver", "dangling"],
  )
    .option("-s, --size", "show the disk space that each volume takes")
    .action(async (options: ListOptions & { size?: true }) => {
      const size = options.size ?? false;
      const { volumes, warnings } = await (await cli.control()).listVolumes({
        filters: toFilters(options.filter),
        size,
      });
      warn(cli, ...warnings);
      const rows = volumes
        .map(toRow)
        .sort((a, b) => naturalOrder(String(a.Name), String(b.Name)) || naturalOrder(String(a.Node), String(b.Node)));
      const names = new Map(rows.map((row) => [row.Name, row]));
      const layout = size ? { ...LAYOUT, columns: [...LAYOUT.columns, "Size"] } : LAYOUT;
      printList(cli, layout, options.quiet ? [...names.values()] : rows, options);
    });
