import { undefinedIfMissing } from "#base/errors.ts";
import { removeAnonymousVolumes, removeVolumes } from "#client/remove-unused.ts";
import type { Task } from "#proto/gen/types.ts";
import { anonymousVolumes } from "#proto/model/container-volumes.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { waitUntilRemoved } from "#tsctl/connection/wait-until-removed.ts";
import { refusedOptions } from "#tsctl/flags/refused-options.ts";
import { connectedNode } from "#tsctl/node/self.ts";
import { forEachName } from "#tsctl/output/each.ts";
import { type TimeoutOption, timeoutOption } from "#tsctl/waiting.ts";

const removeVolumesOf = async (cli: Cli, removed: readonly Task[]): Promise<void> => {
  // A worker can only remove the volumes of its own node, and does so without a manager.
  for (const [node, tasks] of Map.groupBy(removed, ({ nodeId }) => nodeId))
    if (node === (await connectedNode(cli))) await removeAnonymousVolumes(await cli.local(), tasks);
    else await removeVolumes(await cli.control(), tasks.flatMap(anonymousVolumes), node);
};

const LINK = {
  flags: ["-l, --link"],
  reason: "the links of a container can't be changed",
  remedy: "Create the container again without the link",
};

export const containerRm: Verb = (program, cli) =>
  timeoutOption(refusedOptions(program.command("rm"), LINK))
    .alias("remove")
    .description("Remove standalone containers")
    .argument("<container...>", "name, id or unique prefix of an id")
    .option("-f, --force", "remove running containers too; ignore missing ones")
    .option("-v, --volumes", "remove the container's anonymous volumes too")
    .action(async (refs: string[], options: TimeoutOption & { force?: true; volumes?: true }) => {
      const control = await cli.control();
      const removed: string[] = [];
      const withVolumes: Task[] = [];
      const remove = async (ref: string): Promise<void> => {
        const { task } = options.volumes ? await control.getTask({ ref }) : {};
        removed.push((await control.removeContainer({ ref, force: options.force ?? false })).id);
        if (task) withVolumes.push(task);
        cli.out.write(`${ref}\n`);
      };
      await forEachName(cli, refs, (ref) => (options.force ? undefinedIfMissing(remove(ref)) : remove(ref)));
      await waitUntilRemoved(cli, "task", removed, options);
      await removeVolumesOf(cli, withVolumes);
    });
