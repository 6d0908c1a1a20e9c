import type { Issue } from "#base/errors.ts";
import type { Verb } from "#tsctl/cli.ts";
import { type ContextOptions, contextOptions, requireContext, saveContext, withOptions } from "#tsctl/context/saved.ts";

export const contextUpdate: Verb = (noun, cli) =>
  contextOptions(noun.command("update"))
    .description("Change a context")
    .argument("<name>", "name of a context")
    .action(async (name: string, options: ContextOptions) => {
      const issues: Issue[] = [];
      saveContext(cli, name, await withOptions(cli, requireContext(cli, name), options, issues), issues);
      cli.out.write(`${name}\n`);
    });
