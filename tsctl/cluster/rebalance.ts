import { naturalOrder } from "#base/text/natural-order.ts";
import { count } from "#diagnosis/records/text.ts";
import type { RebalanceClusterResponse, TaskStay } from "#proto/gen/control.ts";
import type { Verb } from "#tsctl/cli.ts";
import { waitPrinter } from "#tsctl/output/budget-waits.ts";
import { type InspectOptions, inspectOptions, printInspect } from "#tsctl/output/inspect.ts";
import { type ListLayout, printList } from "#tsctl/output/list.ts";
import { plain } from "#tsctl/output/plain.ts";

const LAYOUT: ListLayout = {
  headers: { Service: "SERVICE", Task: "TASK", From: "FROM", To: "TO" },
  columns: ["Service", "Task", "From", "To"],
  key: "Task",
};

const stayText = ({ service, node, tasks, reason }: TaskStay): string =>
  `${node} keeps ${count(tasks, "task")}${service === "" ? "" : ` of ${service}`}: ${reason}\n`;

const headline = ({ moves, stays, inProgress }: RebalanceClusterResponse, isPlan: boolean): string => {
  if (inProgress) return `An earlier rebalancing is in progress. ${count(moves.length, "task")} still to move:\n`;
  if (moves.length === 0 && stays.length > 0) return "The cluster is not balanced, but no task can move:\n";
  if (moves.length === 0) return "The cluster is balanced\n";
  return isPlan ? `${count(moves.length, "task")} would move:\n` : `${count(moves.length, "task")} will move:\n`;
};

export const clusterRebalance: Verb = (noun, cli) =>
  inspectOptions("{{.InProgress}}", noun.command("rebalance"))
    .description("Move tasks of replicated services to nodes with fewer tasks")
    .option("--plan", "only show which tasks would move, and why others can't")
    .addHelpText(
      "after",
      "\nThe tasks move by the update settings of their services. Run the command again to see which ones are left.",
    )
    .action(async (options: InspectOptions & { plan?: true }) => {
      const isPlan = options.plan ?? false;
      const answer = await (await cli.control()).rebalanceCluster({ plan: isPlan });
      if (options.format !== undefined) return printInspect(cli, [plain(answer)], options);
      cli.out.write(headline(answer, isPlan));
      const rows = answer.moves
        .map(({ service, task, from, to }) => ({ Service: service, Task: task, From: from, To: to }))
        .sort((a, b) => naturalOrder(a.Task, b.Task));
      if (rows.length > 0) printList(cli, LAYOUT, rows, { trunc: true, filter: [] });
      const printWait = waitPrinter(cli);
      for (const { task, budgetWait } of answer.moves) printWait(task, budgetWait);
      const stays = answer.stays.map(stayText).join("");
      if (rows.length === 0) cli.out.write(stays);
      else if (isPlan && stays !== "") cli.out.write(`\nOther tasks can't move:\n${stays}`);
    });
