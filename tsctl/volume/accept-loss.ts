import type { Verb } from "#tsctl/cli.ts";
import { changeEach } from "#tsctl/output/each.ts";

export const volumeAcceptLoss: Verb = (noun, cli) =>
  noun
    .command("accept-loss")
    .description("Go on without the data of volumes whose node was removed, or whose folder is gone")
    .argument("<volume...>", "name of a volume")
    .addHelpText(
      "after",
      `
The tasks get an empty volume, or an old copy if a node has one. The command deletes no files and no snapshots.
To get the data back instead, use tsctl volume restore.`,
    )
    .action(async (names: string[]) => {
      const control = await cli.control();
      await changeEach(cli, names, async (name) => {
        await control.acceptVolumeLoss({ name, fromArchive: false, nodeId: "" });
      });
    });
