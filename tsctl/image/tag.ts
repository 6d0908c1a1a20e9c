import type { Verb } from "#tsctl/cli.ts";
import { warn } from "#tsctl/output/control-characters.ts";

export const imageTag: Verb = (noun, cli) =>
  noun
    .command("tag")
    .description("Add a name to an image")
    .argument("<source>", "name or digest of the image")
    .argument("<target>", "new name")
    .action(async (source: string, target: string) => {
      const { warning } = await (await cli.local()).tagImage({ source, target });
      if (warning) warn(cli, warning);
    });
