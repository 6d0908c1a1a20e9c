import { parseImageConfig } from "#engine-api/translate/image/config.ts";
import type { Cli } from "#tsctl/cli.ts";

export type ImagePorts = { readonly digest: string; readonly exposedPorts: readonly string[] };

/** Reads which ports an image of the connected node exposes, such as "80/tcp". Throws `not_found`. */
export const readImagePorts = async (cli: Cli, ref: string, platform = ""): Promise<ImagePorts> => {
  const { digest, config } = await (await cli.local()).inspectImage({ ref, platform });
  return { digest, exposedPorts: Object.keys(parseImageConfig(config).ExposedPorts ?? {}) };
};
