import type { Verb } from "#tsctl/cli.ts";
import { allTags, checkPlatform, type PlatformOption, platformOption } from "#tsctl/image/options.ts";

export const imagePush: Verb = (noun, cli) =>
  platformOption(noun.command("push"))
    .description("Push an image from the connected node to the registry in its name")
    .argument("<image>", "name of the image. Add one with `tsctl image tag`")
    .option("-a, --all-tags", "push all tags of the repository that the node has")
    .option("-q, --quiet", "hide the digest")
    .action(async (name: string, options: PlatformOption & { allTags?: true; quiet?: true }) => {
      const local = await cli.local();
      for (const image of options.allTags ? await allTags(cli, name, { onNode: true }) : [name]) {
        await checkPlatform(cli, image, options);
        const { digest } = await local.pushImage({ image, auth: Buffer.alloc(0) }, { signal: cli.interrupt() });
        if (!options.quiet) cli.out.write(`Digest: ${digest}${options.allTags ? ` (${image})` : ""}\n`);
      }
    });
