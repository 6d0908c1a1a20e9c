import type { Verb } from "#tsctl/cli.ts";
import { requireContext } from "#tsctl/context/saved.ts";
import { warn } from "#tsctl/output/control-characters.ts";

export const contextUse: Verb = (noun, cli) =>
  noun
    .command("use")
    .description("Set the current context")
    .argument("<name>", 'name of a context, or "default" to use none')
    .action((name: string) => {
      const { contexts } = cli.contexts.config();
      if (name !== "default") requireContext(cli, name);
      cli.contexts.saveConfig(name === "default" ? { contexts } : { current: name, contexts });
      cli.out.write(`${name}\n`);
      for (const variable of ["TSWARM_HOST", "TSWARM_CONTEXT"])
        if (cli.env[variable]) warn(cli, `${variable} is set and overrides the current context`);
    });
