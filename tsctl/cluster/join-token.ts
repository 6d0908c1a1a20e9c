import { Argument } from "commander";
import type { Verb } from "#tsctl/cli.ts";
import { joinCommand } from "#tsctl/cluster/help-texts.ts";

export const clusterJoinToken: Verb = (noun, cli) =>
  noun
    .command("join-token")
    .description("Show the command that joins a node to the cluster")
    .addArgument(new Argument("<role>").choices(["worker", "manager"]))
    .option("--rotate", "replace the token; the old one stops working")
    .option("-q, --quiet", "show only the token")
    .action(async (role: "worker" | "manager", options: { rotate?: true; quiet?: true }) => {
      const rotate = options.rotate ?? false;
      const tokens = await (await cli.control()).getJoinTokens({
        rotateWorker: rotate && role === "worker",
        rotateManager: rotate && role === "manager",
      });
      const token = tokens[role];
      if (options.quiet) return cli.out.write(`${token}\n`);
      if (rotate) cli.out.write(`Rotated the ${role} token.\n\n`);
      cli.out.write(`To add a ${role}, run on its host:\n\n    ${joinCommand(token, tokens.managerAddrs)}\n`);
      if (role === "worker" && tokens.publicAddrs.length > 0)
        cli.out.write(`\nAt another site:\n\n    ${joinCommand(token, tokens.publicAddrs)} --tunnel\n`);
    });
