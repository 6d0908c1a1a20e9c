import type { Verb } from "#tsctl/cli.ts";
import { waitUntilRemoved } from "#tsctl/connection/wait-until-removed.ts";
import { changeEach } from "#tsctl/output/each.ts";
import { type TimeoutOption, timeoutOption } from "#tsctl/waiting.ts";

export const serviceRm: Verb = (noun, cli) =>
  timeoutOption(noun.command("rm"))
    .alias("remove")
    .description("Remove services and wait until their tasks have stopped")
    .argument("<service...>", "name, id or unique prefix of an id")
    .option("-d, --detach", "return immediately instead of waiting")
    .action(async (refs: string[], options: TimeoutOption & { detach?: true }) => {
      const control = await cli.control();
      const removed: string[] = [];
      await changeEach(cli, refs, async (ref) => {
        removed.push((await control.removeService({ ref })).id);
      });
      if (!options.detach) await waitUntilRemoved(cli, "service", removed, options);
    });
