import { TswarmError } from "#base/errors.ts";
import { anonymousVolumes, keepersOf } from "#proto/model/container-volumes.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { waitUntilRemoved } from "#tsctl/connection/wait-until-removed.ts";
import { refusedOptions } from "#tsctl/flags/refused-options.ts";
import { connectedNode } from "#tsctl/node/self.ts";
import { forEachName } from "#tsctl/output/each.ts";
import { type TimeoutOption, timeoutOption } from "#tsctl/waiting.ts";

type Volume = { readonly name: string; readonly node: string };

/** Removes a volume unless another container has it. @param removed ids of containers, which their node may still list */
const removeVolume = async (cli: Cli, volume: Volume, removed: readonly string[]): Promise<void> => {
  // A worker can only remove the volumes of its own node, and does so without a manager.
  const isLocal = volume.node === (await connectedNode(cli));
  const { tasks = [] } = isLocal ? await (await cli.local()).listContainers({ ref: "" }) : {};
  if (keepersOf(volume.name, tasks).some(({ id }) => !removed.includes(id))) return;
  try {
    await (isLocal ? await cli.local() : await cli.control()).removeVolume(volume);
  } catch (error) {
    if (!(error instanceof TswarmError && ["conflict", "not_found"].includes(error.code))) throw error;
  }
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
    .option("-v, --volumes", "remove volumes too that Docker's clients have created for the container without a name")
    .action(async (refs: string[], options: TimeoutOption & { force?: true; volumes?: true }) => {
      const control = await cli.control();
      const removed: string[] = [];
      const volumes: Volume[] = [];
      await forEachName(cli, refs, async (ref) => {
        try {
          const { task } = options.volumes ? await control.getTask({ ref }) : {};
          if (task) volumes.push(...anonymousVolumes(task).map((name) => ({ name, node: task.nodeId })));
          removed.push((await control.removeContainer({ ref, force: options.force ?? false })).id);
          cli.out.write(`${ref}\n`);
        } catch (error) {
          if (!(options.force && error instanceof TswarmError && error.code === "not_found")) throw error;
        }
      });
      await waitUntilRemoved(cli, "task", removed, options);
      for (const volume of volumes) await removeVolume(cli, volume, removed);
    });
