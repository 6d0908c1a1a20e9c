import { undefinedIfMissing } from "#base/errors.ts";
import type { Verb } from "#tsctl/cli.ts";
import { confirm } from "#tsctl/output/confirm.ts";
import { forEachName } from "#tsctl/output/each.ts";

const INGRESS =
  "Without an ingress network no ports can be published. To create another one: tsctl network create --ingress NAME.";

export const networkRm: Verb = (noun, cli) =>
  noun
    .command("rm")
    .alias("remove")
    .description("Remove unused networks")
    .argument("<network...>", "name, id or unique prefix of an id")
    .option("-f, --force", "skip the confirmation prompt; ignore missing networks")
    .action(async (refs: string[], options: { force?: true }) => {
      const control = await cli.control();
      await forEachName(cli, refs, async (ref) => {
        if (options.force) await undefinedIfMissing(control.removeNetwork({ ref }));
        else {
          const { view } = await control.getNetwork({ ref });
          if (view?.network?.spec?.ingress && !(await confirm(cli, INGRESS))) return;
          await control.removeNetwork({ ref });
        }
        cli.out.write(`${ref}\n`);
      });
    });
