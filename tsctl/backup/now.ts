import type { BackupSeries, SavedImage } from "#proto/gen/types.ts";
import { isUnfinished, seriesText } from "#proto/model/backup.ts";
import { followRecords } from "#tsctl/backup/records.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { waitPrinter } from "#tsctl/output/budget-waits.ts";
import { warn, writeLine } from "#tsctl/output/control-characters.ts";
import { humanSize } from "#tsctl/output/human.ts";
import { startWaiting, type TimeoutOption, timeoutOption } from "#tsctl/waiting.ts";

const reportUnsavedImages = (cli: Cli, images: readonly SavedImage[]): void => {
  for (const { name, error, isInUse } of images) {
    if (error === "") continue;
    const purpose = isInUse ? "recovery" : "rollback";
    writeLine(cli.err, `tsctl: failed to save the image ${name}, which a ${purpose} needs: ${error}`);
    cli.exit(1);
  }
};

/** Prints the result of each backup. Returns false if `signal` is aborted before all have ended. */
const followBackups = async (cli: Cli, begun: readonly BackupSeries[], signal: AbortSignal): Promise<boolean> => {
  const open = new Map(begun.map(({ id, requested }) => [id, requested]));
  const notes = new Set<string>();
  const note = (text: string): void => {
    if (!notes.has(text)) writeLine(cli.err, text);
    notes.add(text);
  };
  const printWait = waitPrinter(cli);
  for await (const { backups, restores } of followRecords(cli, signal)) {
    for (const [id, requested] of open) {
      const series = backups.find((each) => each.id === id);
      const subject = seriesText(id);
      if (series !== undefined && series.answered < requested) {
        const isRestored = restores.some((restore) => restore.series === id && isUnfinished(restore));
        if (series.budgetWait) printWait(subject, series.budgetWait);
        else if (series.activity) note(`${subject}: ${series.activity.text}`);
        else if (series.failure?.attempts) note(`${subject}: ${series.failure.reason}; trying again`);
        else note(isRestored ? `${subject}: waiting for its restore` : `saving ${subject}`);
        continue;
      }
      open.delete(id);
      reportUnsavedImages(cli, series?.images ?? []);
      if (series?.last && !series.failure)
        writeLine(cli.out, `Saved ${subject} as snapshot ${series.last.id} (${humanSize(series.last.bytes)})`);
      else {
        writeLine(cli.err, `tsctl: failed to save ${subject}: ${series?.failure?.reason ?? "it is gone"}`);
        cli.exit(1);
      }
    }
    if (open.size === 0) return true;
  }
  return false;
};

export const backupNow: Verb = (noun, cli) =>
  timeoutOption(noun.command("now"))
    .description("Save volumes and the state of the cluster in the repository")
    .argument("[volume...]", "names of volumes (default: all volumes of services, and the state)")
    .option("-d, --detach", "return without waiting for the backups")
    .addHelpText(
      "after",
      `
A volume that is excluded, or belongs to no service, is saved only by its name. All its snapshots are kept.
Set the repository with: tsctl cluster update --backup-repository URL --backup-secret NAME`,
    )
    .action(async (volumes: string[], { detach, ...limit }: TimeoutOption & { detach?: true }) => {
      const { backups } = await (await cli.control()).startBackups({ volumes });
      const { restores } = await (await cli.control()).listBackups({});
      const awaited =
        volumes.length > 0
          ? []
          : restores.filter((each) => isUnfinished(each) && !backups.some(({ id }) => id === each.series));
      warn(cli, ...awaited.map(({ series }) => `${seriesText(series)} is not saved, because it waits for its restore`));
      if (detach) return;
      const waiting = startWaiting(cli, limit);
      if (!(await followBackups(cli, backups, waiting.signal).finally(waiting.stop)))
        waiting.reportEarlyEnd("the backups", "tsctl backup ls");
    });
