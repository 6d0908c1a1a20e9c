import type { Verb } from "#tsctl/cli.ts";
import { readNode } from "#tsctl/node/self.ts";
import { findEach } from "#tsctl/output/each.ts";
import { printTasks, type TaskListOptions, taskListOptions } from "#tsctl/service/task-list.ts";

export const nodePs: Verb = (noun, cli) =>
  taskListOptions(noun.command("ps").description("List the tasks on nodes"))
    .argument("[node...]", "name, id or unique prefix of an id (default: the connected node)")
    .action(async (refs: string[], options: TaskListOptions) => {
      const views = await findEach(cli, refs.length > 0 ? refs : ["self"], (ref) => readNode(cli, ref));
      await printTasks(cli, [{ key: "node", values: views.map(({ node }) => node!.id) }], options);
    });
