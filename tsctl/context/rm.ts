import { fieldError } from "#base/errors.ts";
import type { Verb } from "#tsctl/cli.ts";
import { requireContext } from "#tsctl/context/saved.ts";
import { changeEach } from "#tsctl/output/each.ts";

export const contextRm: Verb = (noun, cli) =>
  noun
    .command("rm")
    .alias("remove")
    .description("Remove contexts")
    .argument("<name...>", "names of contexts")
    .option("-f, --force", "remove the current context too; ignore missing ones")
    .action((names: string[], { force }: { force?: true }) =>
      changeEach(cli, names, async (name) => {
        const { current, contexts } = cli.contexts.config();
        if (!force) requireContext(cli, name);
        if (name === current && !force)
          throw fieldError(
            "conflict",
            "name",
            `${name} is the current context`,
            "Run `tsctl context use default` first",
          );
        const { [name]: _, ...others } = contexts;
        cli.contexts.saveConfig(current && current !== name ? { current, contexts: others } : { contexts: others });
      }),
    );
