import type { Command } from "commander";
import { encodeCredential } from "#base/registry-credentials.ts";
import type { RegistryAuth, RegistryAuthList } from "#proto/gen/types.ts";
import { registryOf } from "#proto/model/image.ts";
import type { Cli } from "#tsctl/cli.ts";

export type RegistryAuthFlag = { readonly withRegistryAuth?: true };

export const registryAuthOption = (command: Command): Command =>
  command.option(
    "--with-registry-auth",
    "send the registry credentials of tsctl login or docker login to the nodes with tasks",
  );

/** The credentials of this user's `docker login`. The node only knows those of its own root. */
const userLogin = async ({ env, err }: Cli, registry: string): Promise<RegistryAuth[]> => {
  const { loginFiles, storedCredentials } = await import("#base/node/stored-credentials.ts");
  const warn = (problem: string): void => void err.write(`warning: ${problem}\n`);
  const { value } = await storedCredentials({ files: loginFiles(env), env }, registry, warn).next();
  return value === undefined ? [] : [{ registry, data: encodeCredential(registry, value) }];
};

/** Returns the credentials for the registries of the images, if the flag is set. Warns if there are none. */
export const registryAuth = async (
  cli: Cli,
  { withRegistryAuth }: RegistryAuthFlag,
  images: readonly string[],
): Promise<RegistryAuthList | undefined> => {
  if (!withRegistryAuth) return undefined;
  const registries = [...new Set(images.map(registryOf))];
  const items = [...(await (await cli.local()).getRegistryAuth({ registries })).items];
  for (const registry of registries)
    if (!items.some((item) => item.registry === registry)) items.push(...(await userLogin(cli, registry)));
  if (items.length === 0)
    cli.err.write(
      `warning: --with-registry-auth has no effect, because this node has no credentials for ${registries.join(", ")}. ` +
        `Log in first: tsctl login -u USER ${registries[0]}\n`,
    );
  return { items };
};
