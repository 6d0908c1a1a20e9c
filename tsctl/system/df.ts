import { Option } from "commander";
import type { DiskShare } from "#proto/gen/control.ts";
import type { Verb } from "#tsctl/cli.ts";
import { humanSize } from "#tsctl/output/human.ts";
import { type ListOptions, listOptions, printList, type Row } from "#tsctl/output/list.ts";
import { printDiskDetails } from "#tsctl/system/df-details.ts";
import { askForDisk, isConnectedNode, type NodeOptions, nodeOptions } from "#tsctl/system/nodes.ts";

const LAYOUT = {
  headers: {
    Node: "NODE",
    Type: "TYPE",
    TotalCount: "TOTAL",
    Active: "ACTIVE",
    Size: "SIZE",
    Reclaimable: "RECLAIMABLE",
  },
  columns: ["Type", "TotalCount", "Active", "Size", "Reclaimable"],
  key: "Type",
};

/** The sum of shares of the same type. */
const row = (Node: string, shares: readonly DiskShare[]): Row => {
  const sum = (field: "count" | "active" | "bytes" | "reclaimableBytes"): number =>
    shares.reduce((total, share) => total + share[field], 0);
  const [bytes, unused] = [sum("bytes"), sum("reclaimableBytes")];
  const percent = bytes === 0 ? "" : ` (${Math.round((100 * unused) / bytes)}%)`;
  return {
    ...{ Node, Type: shares[0]!.type, TotalCount: sum("count"), Active: sum("active") },
    ...{ Size: humanSize(bytes), Reclaimable: `${humanSize(unused)}${percent}` },
  };
};

export const systemDf: Verb = (noun, cli) =>
  nodeOptions(listOptions(LAYOUT, noun.command("df").description("Show the disk usage of nodes")))
    .addOption(
      new Option("-v, --verbose", "show each image, container and volume of the connected node").conflicts([
        "node",
        "allNodes",
        "quiet",
      ]),
    )
    .action(async (options: ListOptions & NodeOptions & { verbose?: true }) => {
      if (options.verbose) return printDiskDetails(cli, options);
      const answers = await askForDisk(cli, options);
      const rows = answers.flatMap(({ hostname, shares }) => shares.map((share) => row(hostname, [share])));
      if (answers.length > 1) {
        const all = answers.flatMap(({ shares }) => shares);
        for (const shares of Map.groupBy(all, ({ type }) => type).values()) rows.push(row("(all)", shares));
      }
      const columns = isConnectedNode(options) ? LAYOUT.columns : ["Node", ...LAYOUT.columns];
      printList(cli, { ...LAYOUT, columns }, rows, options);
    });
