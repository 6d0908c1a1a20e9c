import type { BackupStatus } from "#proto/gen/control.ts";
import { seriesText } from "#proto/model/backup.ts";
import type { Verb } from "#tsctl/cli.ts";
import { writeLine } from "#tsctl/output/control-characters.ts";
import { ago } from "#tsctl/output/human.ts";
import { type ListOptions, listOptions, printList, type Row } from "#tsctl/output/list.ts";

const LAYOUT = {
  headers: {
    Kind: "KIND",
    Name: "NAME",
    Owner: "OWNER",
    Status: "STATUS",
    Snapshot: "SNAPSHOT",
    Saved: "SAVED",
    SavedAt: "SAVED AT",
    Checked: "CHECKED",
    CheckedAt: "CHECKED AT",
    Problem: "PROBLEM",
    Reason: "REASON",
  },
  columns: ["Kind", "Name", "Owner", "Status", "Snapshot", "Saved", "Checked"],
  key: "Name",
  flexible: "Name",
};

const toRow = (
  { kind, name, series, state, snapshot, checkedAt, isProblem, reason }: BackupStatus,
  now: number,
): Row => {
  const unchecked = snapshot || kind === "repository" ? "never" : "";
  return {
    Kind: kind,
    Name: name,
    Owner: series.split("/")[1] ?? "",
    Status: state,
    Snapshot: snapshot?.id ?? "",
    Saved: snapshot ? ago(snapshot.at, now) : "",
    SavedAt: snapshot ? new Date(snapshot.at).toISOString() : "",
    Checked: checkedAt ? ago(checkedAt, now) : unchecked,
    CheckedAt: checkedAt ? new Date(checkedAt).toISOString() : "",
    Problem: isProblem,
    Reason: reason,
  };
};

const subjectOf = ({ kind, name, series }: BackupStatus): string => {
  if (kind === "repository") return "the repository";
  return kind === "image" ? `image ${name}` : seriesText(series);
};

const verdictOf = (items: readonly BackupStatus[]): string => {
  if (items.some(({ isProblem }) => isProblem)) return "A recovery may fail, or lose data.";
  if (items.some(({ state }) => state === "excluded"))
    return "A recovery would work, but not bring back what is excluded.";
  return "A recovery would work.";
};

export const backupStatus: Verb = (noun, cli) =>
  listOptions(
    LAYOUT,
    noun.command("status").description("Show whether a recovery would bring back the state, volumes and images"),
  )
    .addHelpText(
      "after",
      `
Exits with 1 if something is unsaved, outdated or known to be damaged.
It only lists the snapshots. To read their data, use: tsctl backup verify`,
    )
    .action(async (options: ListOptions) => {
      const { items } = await (await cli.control()).getBackupStatus({});
      const rows = items.map((item) => toRow(item, cli.now()));
      printList(cli, LAYOUT, rows, options);
      if (items.some(({ isProblem }) => isProblem)) cli.exit(1);
      if (options.format !== undefined || options.quiet) return;
      const reasons = items.flatMap((item) => (item.reason ? `${subjectOf(item)}: ${item.reason}` : []));
      for (const line of ["", ...reasons, verdictOf(items)]) writeLine(cli.out, line);
    });
