import type { Verb } from "#tsctl/cli.ts";
import {
  type ContextOptions,
  contextOptions,
  newNameIssues,
  requireContext,
  saveContext,
  withOptions,
} from "#tsctl/context/saved.ts";

export const contextCreate: Verb = (noun, cli) =>
  contextOptions(noun.command("create"))
    .description("Create a context: a saved connection to a cluster")
    .argument("<name>", "name of the new context")
    .option("--from <context>", "copy the settings that no flag gives from this context")
    .action(async (name: string, options: ContextOptions & { from?: string }) => {
      const issues = newNameIssues(cli, name);
      const base = options.from === undefined ? { host: "" } : requireContext(cli, options.from, "--from");
      saveContext(cli, name, await withOptions(cli, base, options, issues), issues);
      cli.out.write(`${name}\nTo use this context, run: tsctl context use ${name}\n`);
    });
