import type { Verb } from "#tsctl/cli.ts";
import { imageDetails } from "#tsctl/image/details.ts";
import { type PlatformOption, platformOption } from "#tsctl/image/options.ts";
import { findEach } from "#tsctl/output/each.ts";
import { type InspectOptions, inspectOptions, printInspect } from "#tsctl/output/inspect.ts";

export const imageInspect: Verb = (noun, cli) =>
  inspectOptions(
    "{{.ID}}",
    platformOption(noun.command("inspect")).description("Show details of images on the connected node"),
  )
    .argument("<image...>", "name, digest or unique prefix of a digest")
    .action(async (refs: string[], options: InspectOptions & PlatformOption) => {
      const local = await cli.local();
      printInspect(cli, await findEach(cli, refs, (ref) => imageDetails(local, ref, options.platform)), options);
    });
