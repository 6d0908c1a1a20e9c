import type { Verb } from "#tsctl/cli.ts";

export const clusterLeave: Verb = (noun, cli) =>
  noun
    .command("leave")
    .description("Remove this node from its cluster")
    .option("-f, --force", "leave even if this node is a manager and the cluster loses its quorum")
    .option("--remove-containers", "delete the standalone containers of this node, except their volumes")
    .action(async ({ force, removeContainers }: { force?: true; removeContainers?: true }) => {
      await (await cli.local()).leave({ force: force ?? false, removeContainers });
      cli.out.write("Node left the cluster.\n");
    });
