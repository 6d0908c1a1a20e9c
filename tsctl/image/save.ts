import { fieldError } from "#base/errors.ts";
import { bytesOf } from "#client/archives.ts";
import type { Verb } from "#tsctl/cli.ts";
import { disableOptimizer } from "#tsctl/disable-optimizer.ts";
import { checkPlatform, type PlatformOption, platformOption } from "#tsctl/image/options.ts";

export const imageSave: Verb = (noun, cli) =>
  platformOption(noun.command("save"))
    .description("Save images of the connected node to a tar archive (OCI layout)")
    .argument("<image...>", "name, digest or unique prefix of a digest")
    .option("-o, --output <file>", "write to this file instead of standard output")
    .action(async (images: string[], options: PlatformOption & { output?: string }) => {
      if (options.output === undefined && cli.out.isTTY)
        throw fieldError("invalid", "--output", "the archive can't be shown on a terminal", "Name a file with -o FILE");
      for (const image of images) await checkPlatform(cli, image, options);
      await disableOptimizer();
      const bytes = bytesOf((await cli.local()).saveImages({ images }));
      if (options.output !== undefined) {
        await cli.save(options.output, bytes);
        return;
      }
      for await (const data of bytes) {
        cli.out.write(data);
        await cli.out.drained();
      }
    });
