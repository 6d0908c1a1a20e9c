import { ServiceSpec } from "#proto/gen/types.ts";
import { type Flags, newServiceSpec } from "#specs/flags/service.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import type { OpeningFlag } from "#tsctl/flags/allow-opening.ts";
import { readEnvFiles } from "#tsctl/flags/env-file.ts";
import { type RegistryAuthFlag, registryAuth } from "#tsctl/flags/registry-auth.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { printUrls, waitForRoutes } from "#tsctl/route/urls.ts";
import { type FollowOptions, followChanged } from "#tsctl/service/follow.ts";
import { createOptions } from "#tsctl/service/options.ts";
import { askedWhole } from "#tsctl/service/overtaken.ts";

type CreateFlags = Flags &
  FollowOptions &
  OpeningFlag &
  RegistryAuthFlag & { readonly resolveImage: boolean } & { readonly [K in "env" | "envFile"]?: readonly string[] };

const withEnvFiles = async (cli: Cli, flags: CreateFlags): Promise<Flags> => {
  const fromFiles = await readEnvFiles(cli, flags.envFile ?? []);
  return { ...flags, env: [...fromFiles, ...(flags.env ?? [])] };
};

export const serviceCreate: Verb = (noun, cli) =>
  createOptions(noun.command("create").description("Create a service and follow its tasks until they are stable"))
    .argument("<image>", "name of an image in a registry or on a node")
    .argument("[command...]", "arguments of the container")
    .passThroughOptions()
    .addHelpText(
      "after",
      `
Examples:
  tsctl service create --name web --network backend --replicas 6 localhost/web:1
  tsctl service create --name client --network backend localhost/tools:1 sleep infinity
  tsctl service create --name job --restart-condition none -e MODE=fast localhost/busybox:1 sh -c 'echo $MODE'`,
    )
    .action(async (image: string, args: string[], flags: CreateFlags) => {
      const spec = newServiceSpec(image, args, await withEnvFiles(cli, flags), { env: cli.env });
      const control = await cli.control();
      const { service, warnings } = await control.createService({
        spec: ServiceSpec.fromPartial(spec),
        noResolveImage: !flags.resolveImage,
        allowOpening: flags.allowOpening,
        registryAuth: await registryAuth(cli, flags, [image]),
      });
      warn(cli, ...warnings);
      cli.out.write(`${service!.id}\n`);
      if (flags.detach) return;
      if ((await followChanged(cli, [askedWhole(service!)], flags)) !== "stable") return;
      await waitForRoutes(cli, [service!]);
      await printUrls(cli, [service!], flags);
    });
