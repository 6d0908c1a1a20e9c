import type { Cli } from "#tsctl/cli.ts";
import type { ImageConfiguration } from "#tsctl/image/configuration.ts";

export type ImagePorts = { readonly digest: string; readonly exposedPorts: readonly string[] };

/** Reads which ports an image of the connected node exposes, such as "80/tcp". Throws `not_found`. */
export const readImagePorts = async (cli: Cli, ref: string, platform = ""): Promise<ImagePorts> => {
  const { digest, config } = await (await cli.local()).inspectImage({ ref, platform });
  const settings = (JSON.parse(config) as ImageConfiguration).config as { ExposedPorts?: object | null } | undefined;
  return { digest, exposedPorts: Object.keys(settings?.ExposedPorts ?? {}) };
};
