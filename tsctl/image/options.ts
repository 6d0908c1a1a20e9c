// Flags that several commands for images have.
import type { Command } from "commander";
import type { Cli } from "#tsctl/cli.ts";

export type PlatformOption = { readonly platform?: string };

/** On a node, a name has the image of one platform. So the flag can only check which one that is. */
export const platformOption = (command: Command): Command =>
  command.option("--platform <platform>", "fail unless the image is for this platform, such as linux/arm64");

/** Throws `not_found` if --platform is given, and the image is for another one. */
export const checkPlatform = async (cli: Cli, ref: string, { platform }: PlatformOption): Promise<void> => {
  if (platform !== undefined) await (await cli.local()).inspectImage({ ref, platform });
};

/** The names that --all-tags means: those in the registry, or with `onNode` those on the connected node. */
export const allTags = async (
  cli: Cli,
  repository: string,
  { onNode }: { readonly onNode: boolean },
): Promise<string[]> => {
  const { tags } = await (await cli.local()).listTags({ repository, auth: Buffer.alloc(0), onNode });
  return tags.map((tag) => `${repository}:${tag}`);
};
