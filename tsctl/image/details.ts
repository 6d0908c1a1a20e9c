import type { ImageConfiguration } from "#engine-api/translate/image/config.ts";
import type { NodeLocal } from "#tsctl/cli.ts";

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
