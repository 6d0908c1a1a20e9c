import { releaseChangesText } from "#proto/model/release.ts";
import type { Verb } from "#tsctl/cli.ts";
import { ago } from "#tsctl/output/human.ts";
import { type ListLayout, type ListOptions, listOptions, printList } from "#tsctl/output/list.ts";

const LAYOUT: ListLayout = {
  headers: {
    Release: "RELEASE",
    Status: "STATUS",
    Deployed: "DEPLOYED",
    DeployedAt: "DEPLOYED AT",
    User: "USER",
    Changes: "CHANGES",
    Message: "MESSAGE",
    RollbackTo: "ROLLBACK TO",
  },
  columns: ["Release", "Status", "Deployed", "User", "Changes", "Message"],
  key: "Release",
  flexible: "Changes",
  states: ["Status"],
};

export const stackHistory: Verb = (noun, cli) =>
  listOptions(LAYOUT, noun.command("history").description("List the releases of a stack, newest first"))
    .argument("<stack>", "name of the stack")
    .action(async (name: string, options: ListOptions) => {
      const { releases } = await (await cli.control()).listReleases({ name });
      const isWhole = options.format !== undefined || !options.trunc;
      const rows = releases.map((release) => ({
        Release: release.number,
        Status: release.status,
        Deployed: ago(release.deployedAt, cli.now()),
        DeployedAt: new Date(release.deployedAt).toISOString(),
        User: release.user,
        Changes: releaseChangesText(release),
        Message: isWhole ? release.message : release.message.split(/\r?\n/, 1)[0]!,
        RollbackTo: release.rollbackTo,
      }));
      printList(cli, LAYOUT, rows, options);
    });
