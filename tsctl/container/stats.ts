// Shows the resource usage of containers on all nodes, as `docker stats` does for one host.

import { naturalOrder } from "#base/text/natural-order.ts";
import type { StatsResponse } from "#proto/gen/control.ts";
import type { Verb } from "#tsctl/cli.ts";
import { filterOption, type Row, shortId, toFilters } from "#tsctl/output/list.ts";
import {
  type StatsOptions,
  showStats,
  statsOptions,
  USAGE_COLUMNS,
  USAGE_HEADERS,
  usageCells,
} from "#tsctl/output/stats.ts";

const LAYOUT = {
  headers: { Container: "CONTAINER", ID: "CONTAINER ID", Name: "NAME", Node: "NODE", ...USAGE_HEADERS },
  columns: ["ID", "Name", "Node", ...USAGE_COLUMNS],
  key: "ID",
};

const rowsOf = (answers: readonly StatsResponse[], options: { trunc: boolean }): Row[] =>
  answers
    .flatMap(({ nodeId, hostname, containers }) =>
      containers.map(({ taskId, taskName, usage }) => ({
        Container: shortId(taskId, options),
        ID: shortId(taskId, options),
        Name: taskName,
        Node: hostname || nodeId,
        ...usageCells(usage),
      })),
    )
    .sort((a, b) => naturalOrder(a.Name, b.Name) || naturalOrder(a.ID, b.ID));

export const containerStats: Verb = (program, cli) =>
  filterOption(
    statsOptions(program.command("stats").description("Show the resource usage of containers on all nodes")),
    "-f, --filter",
    ["node"],
  )
    .argument("[service|container...]", "names or ids (default: all containers)")
    .option("-a, --all", "include containers that don't run")
    .addHelpText(
      "after",
      "\n100% of CPU is one CPU. Memory does not include cached files that the kernel can drop.\n\n" +
        "Examples:\n  tsctl stats web\n  tsctl stats --no-stream --filter node=node2",
    )
    .action((refs: string[], options: StatsOptions & { all?: true; filter: string[] }) => {
      const nodes = toFilters(options.filter).flatMap(({ values }) => values);
      const view = { layout: LAYOUT, toRows: (answers: readonly StatsResponse[]) => rowsOf(answers, options) };
      return showStats(cli, { refs, nodes, all: options.all ?? false }, view, options);
    });
