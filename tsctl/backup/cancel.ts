import { seriesText } from "#proto/model/backup.ts";
import type { Verb } from "#tsctl/cli.ts";
import { writeLine } from "#tsctl/output/control-characters.ts";

export const backupCancel: Verb = (noun, cli) =>
  noun
    .command("cancel")
    .description("End the backups of a volume that run or wait")
    .argument("<volume>", "name of the volume")
    .addHelpText(
      "after",
      `
The node ends the command "before" and restic, and lets paused or stopped tasks go on.
The backup counts as failed, and is not tried again before its next scheduled time.`,
    )
    .action(async (volume: string) => {
      const { backups } = await (await cli.control()).cancelBackups({ volume });
      for (const { id } of backups) writeLine(cli.out, `Cancelled the backup of ${seriesText(id)}`);
    });
