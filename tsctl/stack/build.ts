// Builds the images of a stack on the connected node. Other nodes get them from there.
import { resolve } from "node:path";
import { TswarmError } from "#base/errors.ts";
import type { ServiceSpec } from "#proto/gen/types.ts";
import { withLatest } from "#specs/image-filters.ts";
import { withValue } from "#specs/settings/spec-path.ts";
import type { Stack } from "#specs/stack/parse.ts";
import { type Build, runBuild } from "#tsctl/build/run-build.ts";
import { folderSources } from "#tsctl/build/sources.ts";
import { sshSockets } from "#tsctl/build/ssh-agents.ts";
import type { Cli } from "#tsctl/cli.ts";
import { readLocalFile } from "#tsctl/read-limited.ts";
import { type ServiceBuild, stackBuilds } from "#tsctl/stack/read-builds.ts";

const failureOf =
  ({ place }: ServiceBuild) =>
  (cause: unknown): never => {
    if (!(cause instanceof TswarmError)) throw cause;
    throw new TswarmError(cause.code, `nothing was deployed: ${place}: ${cause.message}`, { cause });
  };

const prepare = async (cli: Cli, { context, dockerfile, ssh, start }: ServiceBuild): Promise<Build> => {
  const folder = resolve(context);
  const file = dockerfile === "" ? undefined : resolve(folder, dockerfile);
  const sources = await folderSources(cli, folder, { field: "dockerfile", file, text: start.dockerfileText });
  return { start, sources, sockets: sshSockets(cli, ssh) };
};

/**
 * Returns the services, pinned to the new images: other nodes and registries may have older ones with the same names. The files of
 * all builds are checked before the first one begins.
 */
export const buildStack = async (cli: Cli, stack: Stack, isQuiet: boolean): Promise<ServiceSpec[]> => {
  const { builds, warnings } = stackBuilds(stack, { env: stack.env, readFile: readLocalFile });
  for (const warning of warnings) cli.err.write(`${warning}\n`);
  const prepared = new Map<ServiceBuild, Build>();
  for (const build of builds) prepared.set(build, await prepare(cli, build).catch(failureOf(build)));
  const byImage = new Map<string, string>();
  for (const [build, input] of prepared) {
    if (!isQuiet) cli.out.write(`Building ${build.service}\n`);
    const digest = await runBuild(cli, { ...input, start: { ...input.start, stack: stack.name } }, isQuiet).catch(
      failureOf(build),
    );
    for (const name of build.start.names) byImage.set(name, digest);
  }
  return stack.services.map((spec) => {
    const digest = byImage.get(withLatest(spec.task!.container!.image));
    return digest === undefined ? spec : withValue(spec, "task.container.imageDigest", digest);
  });
};
