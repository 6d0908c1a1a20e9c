import type { VerifyBackupsResponse } from "#proto/gen/control.ts";
import { seriesText } from "#proto/model/backup.ts";
import type { Verb } from "#tsctl/cli.ts";
import { writeLine } from "#tsctl/output/control-characters.ts";
import { ago, humanSize } from "#tsctl/output/human.ts";

const subjectOf = ({ series, snapshot }: VerifyBackupsResponse, now: number): string => {
  if (series === "") return "the repository";
  if (snapshot === undefined) return seriesText(series);
  return `${seriesText(series)} (snapshot ${snapshot.id}, ${humanSize(snapshot.bytes)}, ${ago(snapshot.at, now)})`;
};

export const backupVerify: Verb = (noun, cli) =>
  noun
    .command("verify")
    .description("Read the latest snapshots completely, without touching a service")
    .argument("[volume...]", "names of volumes (default: all that are saved, the state and its images)")
    .addHelpText(
      "after",
      `
Exits with 1 if a snapshot could not be restored.
To get sound backups after damage, set a new repository with tsctl cluster update, and run tsctl backup now.
Or repair this one with restic, as docs/reference/backups.md describes. Then run this command without names.`,
    )
    .action(async (volumes: string[]) => {
      let isEmpty = true;
      for await (const step of (await cli.control()).verifyBackups({ volumes })) {
        isEmpty = false;
        const subject = subjectOf(step, cli.now());
        if (!step.hasEnded) writeLine(cli.err, `reading ${subject}`);
        else if (step.problem === "") writeLine(cli.out, `Verified ${subject}`);
        else {
          writeLine(cli.err, `tsctl: failed to verify ${subject}: ${step.problem}`);
          cli.exit(1);
        }
      }
      if (!isEmpty) return;
      writeLine(cli.err, "tsctl: none of your volumes is saved. See: tsctl backup status");
      cli.exit(1);
    });
