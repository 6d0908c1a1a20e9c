import type { Verb } from "#tsctl/cli.ts";
import { checkPlatform, type PlatformOption, platformOption } from "#tsctl/image/options.ts";
import { forEachName } from "#tsctl/output/each.ts";

export const imageRm: Verb = (noun, cli) =>
  platformOption(noun.command("rm"))
    .alias("remove")
    .description("Remove images from the connected node")
    .argument("<image...>", "name, digest or unique prefix of a digest")
    .option("-f, --force", "remove an image with all its names")
    .option("--no-prune", "keep the images from which it was made; they are always kept")
    .action(async (refs: string[], options: PlatformOption & { force?: true }) => {
      const local = await cli.local();
      await forEachName(cli, refs, async (ref) => {
        await checkPlatform(cli, ref, options);
        const { untagged, deleted, warning } = await local.removeImage({ ref, force: options.force ?? false });
        if (warning) cli.err.write(`warning: ${warning}\n`);
        for (const name of untagged) cli.out.write(`Untagged: ${name}\n`);
        for (const digest of deleted) cli.out.write(`Deleted: ${digest}\n`);
      });
    });
