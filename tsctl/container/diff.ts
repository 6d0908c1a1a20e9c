import { FileChangeKind } from "#proto/gen/control.ts";
import type { Verb } from "#tsctl/cli.ts";
import { askFiles } from "#tsctl/container/files/files.ts";
import { writeLine } from "#tsctl/output/control-characters.ts";

const LETTERS: Readonly<Record<number, string>> = {
  [FileChangeKind.FILE_ADDED]: "A",
  [FileChangeKind.FILE_MODIFIED]: "C",
  [FileChangeKind.FILE_DELETED]: "D",
};

export const containerDiff: Verb = (program, cli) =>
  program
    .command("diff")
    .description("List files that a container has added (A), changed (C) or deleted (D)")
    .argument("<container>", "name, id or unique prefix of an id")
    .action(async (ref: string) => {
      const answer = await askFiles(cli, ref, { $case: "changes", value: true });
      if (answer?.$case !== "changes") return;
      for (const { kind, path } of answer.value.changes) writeLine(cli.out, `${LETTERS[kind]} ${path}`);
    });
