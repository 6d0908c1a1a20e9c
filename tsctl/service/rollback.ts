import type { Verb } from "#tsctl/cli.ts";
import { allowOpeningOption, type OpeningFlag } from "#tsctl/flags/allow-opening.ts";
import { waitForRoutes } from "#tsctl/route/urls.ts";
import { changeService } from "#tsctl/service/change.ts";
import { type FollowOptions, followChanged } from "#tsctl/service/follow.ts";
import { followOptions } from "#tsctl/service/options.ts";
import { timeoutOption } from "#tsctl/waiting.ts";

export const serviceRollback: Verb = (noun, cli) =>
  followOptions(timeoutOption(noun.command("rollback")))
    .description("Revert a service to its previous spec")
    .argument("<service>", "name, id or unique prefix of an id")
    .addOption(allowOpeningOption())
    .action(async (ref: string, options: FollowOptions & OpeningFlag & { detach?: true }) => {
      const asked = await changeService(cli, ref, () => "rollback", { allowOpening: options.allowOpening });
      cli.out.write(`${ref}\n`);
      if (options.detach) return;
      if ((await followChanged(cli, [asked], options)) === "stable")
        await waitForRoutes(cli, [asked.service], asked.changes);
    });
