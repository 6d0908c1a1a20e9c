import type { Verb } from "#tsctl/cli.ts";
import { printTasks, type TaskListOptions, taskListOptions } from "#tsctl/service/task-list.ts";
import { printHeldUp } from "#tsctl/service/update-status.ts";
import { servicesOfStack } from "#tsctl/stack/members.ts";

export const stackPs: Verb = (noun, cli) =>
  taskListOptions(noun.command("ps").description("List the tasks of a stack"))
    .argument("<stack>", "name of the stack")
    .action(async (stack: string, options: TaskListOptions) => {
      const services = (await servicesOfStack(cli, stack)).map(({ service }) => service!);
      await printTasks(cli, [{ key: "service", values: services.map(({ id }) => id) }], options);
      printHeldUp(cli, services, options);
    });
