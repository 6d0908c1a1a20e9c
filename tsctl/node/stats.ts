import { naturalOrder } from "#base/text/natural-order.ts";
import type { StatsResponse } from "#proto/gen/control.ts";
import type { Verb } from "#tsctl/cli.ts";
import { resolveSelf } from "#tsctl/node/self.ts";
import { type Row, shortId } from "#tsctl/output/list.ts";
import {
  type StatsOptions,
  showStats,
  statsOptions,
  USAGE_COLUMNS,
  USAGE_HEADERS,
  usageCells,
} from "#tsctl/output/stats.ts";

const LAYOUT = {
  headers: { ID: "ID", Name: "HOSTNAME", CPUs: "CPUS", ...USAGE_HEADERS },
  columns: ["ID", "Name", "CPUs", ...USAGE_COLUMNS],
  key: "ID",
};

const rowsOf = (answers: readonly StatsResponse[], options: { trunc: boolean }): Row[] =>
  answers
    .filter(({ error }) => error === "")
    .map(({ nodeId, hostname, host }) => ({
      ID: shortId(nodeId, options),
      Name: hostname || nodeId,
      CPUs: host?.cpus ?? "--",
      ...usageCells(host),
    }))
    .sort((a, b) => naturalOrder(a.Name, b.Name) || naturalOrder(a.ID, b.ID));

export const nodeStats: Verb = (noun, cli) =>
  statsOptions(noun.command("stats").description("Show the resource usage of nodes"))
    .argument("[node...]", "name, id or unique prefix of an id (default: all nodes)")
    .addHelpText(
      "after",
      "\nThe values include all programs of the host. 100% of CPU is one CPU. Disks and network interfaces count since the\n" +
        "host was started.",
    )
    .action(async (refs: string[], options: StatsOptions) => {
      const nodes = await Promise.all(refs.map((ref) => resolveSelf(cli, ref)));
      const view = { layout: LAYOUT, toRows: (answers: readonly StatsResponse[]) => rowsOf(answers, options) };
      await showStats(cli, { nodes, hosts: true }, view, options);
    });
