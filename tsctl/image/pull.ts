import type { Verb } from "#tsctl/cli.ts";
import { allTags } from "#tsctl/image/options.ts";
import { pullImage } from "#tsctl/image/pull-image.ts";

export const imagePull: Verb = (noun, cli) =>
  noun
    .command("pull")
    .description("Pull an image from a registry to the connected node")
    .argument("<image>", "NAME[:TAG] or NAME@DIGEST; a name without a registry is one on Docker Hub")
    .option("-a, --all-tags", "pull all tags of the repository")
    .option("--platform <platform>", "pull the image for another platform, such as linux/arm64")
    .option("-q, --quiet", "only print the name of the image")
    .addHelpText(
      "after",
      `
Examples:
  tsctl image pull nginx:1.27
  tsctl image pull registry.example:5000/team/web@sha256:…

Services don't need this command: each node pulls the images of its tasks.`,
    )
    .action(async (name: string, options: { allTags?: true; platform?: string; quiet?: true }) => {
      for (const image of options.allTags ? await allTags(cli, name, { onNode: false }) : [name]) {
        const pulled = await pullImage(cli, image, options.platform ?? "", options.quiet ?? false);
        const { digest = "", indexDigests = [] } = pulled?.image ?? {};
        if (!options.quiet) {
          cli.out.write(`Digest: ${indexDigests.at(-1) ?? digest}\n`);
          cli.out.write(`Status: ${pulled?.isNew ? "Downloaded newer image" : "Image is up to date"} for ${image}\n`);
        }
        cli.out.write(`${image}\n`);
      }
    });
