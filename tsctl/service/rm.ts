import type { Verb } from "#tsctl/cli.ts";
import { removingTogether } from "#tsctl/connection/remove-together.ts";
import { waitUntilRemoved } from "#tsctl/connection/wait-until-removed.ts";
import { allowOpeningOption, type OpeningFlag } from "#tsctl/flags/allow-opening.ts";
import { changeEach } from "#tsctl/output/each.ts";
import { type TimeoutOption, timeoutOption } from "#tsctl/waiting.ts";

export const serviceRm: Verb = (noun, cli) =>
  timeoutOption(noun.command("rm"))
    .alias("remove")
    .description("Remove services and wait until their tasks have stopped")
    .argument("<service...>", "name, id or unique prefix of an id")
    .option("-d, --detach", "return immediately instead of waiting")
    .addOption(allowOpeningOption())
    .action(async (refs: string[], options: TimeoutOption & OpeningFlag & { detach?: true }) => {
      const control = await cli.control();
      const removed: string[] = [];
      const { allowOpening } = options;
      const remove = removingTogether(refs, async (ref, together) => {
        const { id, otherIds = [] } = await control.removeService({ ref, together, allowOpening });
        removed.push(id, ...otherIds);
      });
      await changeEach(cli, refs, remove);
      if (!options.detach) await waitUntilRemoved(cli, "service", removed, options);
    });
