import type { Filter } from "#proto/gen/control.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { confirm } from "#tsctl/output/confirm.ts";
import { forEachName } from "#tsctl/output/each.ts";
import { filterOption } from "#tsctl/output/list.ts";
import { pruneFilters } from "#tsctl/output/prune-filters.ts";

/** Removes the standalone containers that don't run, and prints their ids. */
export const pruneContainers = async (cli: Cli, filters: readonly Filter[]): Promise<void> => {
  const control = await cli.control();
  const own = { key: "is-task", values: ["false"] };
  const stopped = { key: "status", values: ["created", "exited", "dead"] };
  const { tasks } = await control.listTasks({ filters: [own, stopped, ...filters] });
  if (tasks.length === 0) return;
  cli.out.write("Deleted Containers:\n");
  const ids = tasks.map(({ id }) => id);
  await forEachName(cli, ids, async (ref) => {
    await control.removeContainer({ ref, force: false });
    cli.out.write(`${ref}\n`);
  });
};

export const containerPrune: Verb = (noun, cli) =>
  filterOption(noun.command("prune").description("Remove all standalone containers that don't run"), "--filter", [
    "label",
    "label!",
    "until",
  ])
    .option("-f, --force", "skip the confirmation prompt")
    .action(async (options: { filter: string[]; force?: true }) => {
      const given = await pruneFilters(cli, options.filter);
      if (!options.force && !(await confirm(cli, "This will remove all stopped containers."))) return;
      await pruneContainers(cli, given);
    });
