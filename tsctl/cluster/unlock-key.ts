import { fieldError } from "#base/errors.ts";
import type { Verb } from "#tsctl/cli.ts";
import { unlockHelp } from "#tsctl/cluster/help-texts.ts";

export const clusterUnlockKey: Verb = (noun, cli) =>
  noun
    .command("unlock-key")
    .description("Show the key that unlocks managers after a restart")
    .option("--rotate", "replace the key; managers that are down still need the old one")
    .option("-q, --quiet", "show only the key")
    .action(async (options: { rotate?: true; quiet?: true }) => {
      const { unlockKey } = await (await cli.control()).getUnlockKey({ rotate: options.rotate ?? false });
      if (unlockKey === "")
        throw fieldError(
          "conflict",
          "cluster",
          "autolock is off",
          "Turn it on with `tsctl cluster update --autolock=true`",
        );
      if (options.quiet) return cli.out.write(`${unlockKey}\n`);
      if (options.rotate)
        cli.out.write("Rotated the unlock key. Keep the old key until every manager has been online.\n\n");
      cli.out.write(unlockHelp(unlockKey));
    });
