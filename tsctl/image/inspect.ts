import type { NodeLocal, Verb } from "#tsctl/cli.ts";
import { type PlatformOption, platformOption } from "#tsctl/image/options.ts";
import { findEach } from "#tsctl/output/each.ts";
import { type InspectOptions, inspectOptions, printInspect } from "#tsctl/output/inspect.ts";
import type { ImageConfiguration } from "./configuration.ts";

/** What `inspect` shows about an image of the connected node. Throws `not_found`. */
export const imageDetails = async (local: NodeLocal, ref: string, platform?: string): Promise<object> => {
  const { digest, config } = await local.inspectImage({ ref, platform });
  const { images } = await local.listImages({});
  const image = images.find((other) => other.digest === digest);
  const { architecture, os, created, config: defaults, rootfs } = JSON.parse(config) as ImageConfiguration;
  return {
    Id: digest,
    RepoTags: image?.names ?? [],
    IndexDigests: image?.indexDigests ?? [],
    Created: created ?? "",
    Architecture: architecture,
    Os: os,
    Size: image?.sizeBytes ?? 0,
    Config: defaults ?? {},
    RootFS: { Type: "layers", Layers: rootfs?.diff_ids ?? [] },
  };
};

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
