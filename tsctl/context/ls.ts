import type { Verb } from "#tsctl/cli.ts";
import { type ContextChoice, resolveContext } from "#tsctl/context.ts";
import { type ListOptions, listOptions, printList } from "#tsctl/output/list.ts";

const LAYOUT = {
  headers: { Name: "NAME", Host: "HOST", Description: "DESCRIPTION" },
  columns: ["Name", "Host"],
  key: "Name",
};

export const contextLs: Verb = (noun, cli) =>
  listOptions(LAYOUT, noun.command("ls").alias("list").description("List contexts; * marks the current one")).action(
    (options: ListOptions) => {
      const used = resolveContext(noun.parent!.opts<ContextChoice>(), cli.env, cli.contexts);
      const table = options.format === undefined && !options.quiet;
      const rows = Object.entries(cli.contexts.config().contexts).map(([Name, { host, description = "" }]) => ({
        Name: table && Name === used.name ? `${Name} *` : Name,
        Host: host,
        Description: description,
        Current: Name === used.name,
      }));
      const isDescribed = rows.some(({ Description }) => Description !== "");
      const columns = isDescribed ? [...LAYOUT.columns, "Description"] : LAYOUT.columns;
      printList(cli, { ...LAYOUT, columns }, rows, options);
    },
  );
