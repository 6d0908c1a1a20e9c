import type { Verb } from "#tsctl/cli.ts";
import { readFileSizes } from "#tsctl/container/file-sizes.ts";
import { refusedOptions } from "#tsctl/flags/refused-options.ts";
import { findEach } from "#tsctl/output/each.ts";
import { type InspectOptions, inspectOptions, printInspect } from "#tsctl/output/inspect.ts";
import { plain } from "#tsctl/output/plain.ts";

const OTHER_TYPES = {
  flags: ["--type <type>"],
  reason: "this command shows containers and tasks",
  remedy: "Use the command of that type, such as `tsctl image inspect`",
  usual: ["container", "task"],
};

export const containerInspect: Verb = (program, cli) =>
  inspectOptions("{{.Status.State}}", refusedOptions(program.command("inspect"), OTHER_TYPES))
    .description("Show details of containers and tasks")
    .argument("<container...>", 'name such as "web.1", id or unique prefix of an id')
    .option("-s, --size", "add the bytes that containers have written (SizeRw), and with their images (SizeRootFs)")
    .action(async (refs: string[], options: InspectOptions & { size?: true }) => {
      const control = await cli.control();
      const tasks = await findEach(cli, refs, async (ref) => (await control.getTask({ ref })).task!);
      if (!options.size)
        return printInspect(
          cli,
          tasks.map((task) => plain(task)),
          options,
        );
      const { nodes } = await control.listNodes({ filters: [] });
      const ids = tasks.map(({ id }) => id);
      const sizesOf = await readFileSizes(cli, nodes, ids);
      const sized = tasks.map((task) => plain({ ...task, ...sizesOf(task) }));
      printInspect(cli, sized, options);
    });
