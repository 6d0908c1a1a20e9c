import { bytesOf } from "#client/archives.ts";
import type { Verb } from "#tsctl/cli.ts";
import { checkPlatform, type PlatformOption, platformOption } from "#tsctl/image/options.ts";
import { type OutputOption, outputOption, writeArchive } from "#tsctl/output/archive.ts";

export const imageSave: Verb = (noun, cli) =>
  platformOption(noun.command("save"))
    .description("Save images of the connected node to a tar archive (OCI layout)")
    .argument("<image...>", "name, digest or unique prefix of a digest")
    .addOption(outputOption())
    .action((images: string[], options: PlatformOption & OutputOption) =>
      writeArchive(cli, options, async () => {
        for (const image of images) await checkPlatform(cli, image, options);
        return bytesOf((await cli.local()).saveImages({ images }));
      }),
    );
