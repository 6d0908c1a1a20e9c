// Builds the images of a stack on the connected node. Other nodes get them from there.
import { resolve } from "node:path";
import { TswarmError } from "#base/errors.ts";
import type { ServiceSpec } from "#proto/gen/types.ts";
import { withDigests } from "#proto/model/used-images.ts";
import { withLatest } from "#specs/image-filters.ts";
import { withValue } from "#specs/settings/spec-path.ts";
import type { Stack } from "#specs/stack/parse.ts";
import { type Build, runBuild } from "#tsctl/build/run-build.ts";
import { folderSources, namedContexts } from "#tsctl/build/sources.ts";
import { sshSockets } from "#tsctl/build/ssh-agents.ts";
import type { Cli } from "#tsctl/cli.ts";
import { readLocalFile } from "#tsctl/read-limited.ts";
import { type ServiceBuild, stackBuilds } from "#tsctl/stack/read-builds.ts";

const failureOf =
  ({ place }: ServiceBuild, newNames: readonly string[] = []) =>
  (cause: unknown): never => {
    if (!(cause instanceof TswarmError)) throw cause;
    const moved =
      newNames.length > 0 ? `\nA deployment without --build would use the finished builds: ${newNames.join(", ")}` : "";
    throw new TswarmError(cause.code, `nothing was deployed: ${place}: ${cause.message}${moved}`, { cause });
  };

const prepare = async (cli: Cli, { context, contexts, dockerfile, ssh, start }: ServiceBuild): Promise<Build> => {
  const folder = resolve(context);
  const file = dockerfile === "" ? undefined : resolve(folder, dockerfile);
  const sources = await folderSources(cli, folder, { field: "dockerfile", file, text: start.dockerfileText });
  return { start, sources, named: namedContexts(cli, "additional_contexts", contexts), sockets: sshSockets(cli, ssh) };
};

type Built = { readonly service: string; readonly digest: string };

const sharedNameWarning = (service: string, image: string, last: Built): string =>
  `Service ${service} gets its own build, but the name ${image} now means that of ${last.service}, which a deployment without --build would use. Give each service an image name of its own`;

export const readBuilds = (cli: Cli, stack: Stack): readonly ServiceBuild[] => {
  const { builds, warnings } = stackBuilds(stack, { env: stack.env, readFile: readLocalFile });
  for (const warning of warnings) cli.err.write(`${warning}\n`);
  return builds;
};

/**
 * Returns the services, pinned to the new images: other nodes and registries may have older ones with the same names. The files of
 * all builds are checked before the first one begins.
 */
export const buildStack = async (
  cli: Cli,
  stack: Stack,
  builds: readonly ServiceBuild[],
  isQuiet: boolean,
): Promise<ServiceSpec[]> => {
  const prepared = new Map<ServiceBuild, Build>();
  for (const build of builds) prepared.set(build, await prepare(cli, build).catch(failureOf(build)));
  const [byService, byImage] = [new Map<string, Built>(), new Map<string, Built>()];
  for (const [build, input] of prepared) {
    const { service, start } = build;
    if (!isQuiet) cli.out.write(`Building ${service}\n`);
    const digest = await runBuild(
      cli,
      { ...input, start: { ...input.start, stack: stack.name, service } },
      isQuiet,
    ).catch(failureOf(build, [...byImage.keys()]));
    byService.set(service, { service, digest });
    for (const name of start.names) byImage.set(name, { service, digest });
  }
  return stack.services.map((spec) => {
    const container = withDigests(spec.task!.container!, ({ image }) => byImage.get(withLatest(image))?.digest ?? "");
    const image = withLatest(container.image);
    const own = byService.get(spec.annotations!.name);
    if (own !== undefined && own.digest !== container.imageDigest)
      cli.err.write(`${sharedNameWarning(own.service, image, byImage.get(image)!)}\n`);
    return withValue(spec, "task.container", { ...container, imageDigest: own?.digest ?? container.imageDigest });
  });
};
