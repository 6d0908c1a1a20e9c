// Completes the request of `run` and `create` with what the flags refer to: files of this machine, the image, and other
// containers.

import { fieldError, TswarmError } from "#base/errors.ts";
import { parseImageConfig } from "#engine-api/translate/image/config.ts";
import { NodeChoice, type RunContainerRequest } from "#proto/gen/control.ts";
import type { InspectImageResponse } from "#proto/gen/node.ts";
import { type ContainerSpec, PullPolicy, type Task } from "#proto/gen/types.ts";
import { namedVolumes } from "#proto/model/container-volumes.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { isOwnProfile, profileOption, seccompValue } from "#specs/container/seccomp-profile.ts";
import { type RunFlags, runRequest } from "#specs/flags/container.ts";
import { publishOthers } from "#specs/network/exposed-ports.ts";
import type { Cli } from "#tsctl/cli.ts";
import { useOtherContainers } from "#tsctl/container/other-containers.ts";
import { readEnvFiles, readPairFiles } from "#tsctl/flags/env-file.ts";
import { withIdFile } from "#tsctl/flags/id-file.ts";
import { readTextOf } from "#tsctl/flags/read-file.ts";
import { pullImage } from "#tsctl/image/pull-image.ts";
import { connectedNode, readNode } from "#tsctl/node/self.ts";
import { warn, writeLine } from "#tsctl/output/control-characters.ts";

/** Replaces the path of a seccomp profile by its content. */
const withProfile = async (cli: Cli, option: string): Promise<string> => {
  const path = seccompValue(option);
  if (path === undefined || !isOwnProfile(path)) return option;
  return profileOption(await readTextOf(cli, "--security-opt", path));
};

/** Reads the files that the flags name, and converts the flags. Throws `invalid` naming every wrong flag. */
export const readRequest = async (
  cli: Cli,
  image: string,
  args: readonly string[],
  given: RunFlags,
): Promise<RunContainerRequest> => {
  const env = [...(await readEnvFiles(cli, given.envFile ?? [])), ...(given.env ?? [])];
  const label = [...(await readPairFiles(cli, "--label-file", given.labelFile ?? [])), ...(given.label ?? [])];
  const securityOpt = await Promise.all((given.securityOpt ?? []).map((option) => withProfile(cli, option)));
  return runRequest(image, args, { ...given, env, label, securityOpt }, { env: cli.env, node: given.node ?? "" });
};

/** Describes the image for this platform on the connected node, which pulls it if necessary, as Docker does. */
const readImage = async (
  cli: Cli,
  { image, pullPolicy }: ContainerSpec,
  { platform = "", quiet = false }: RunFlags,
): Promise<InspectImageResponse> => {
  const inspect = async () => (await cli.local()).inspectImage({ ref: image, platform });
  if (pullPolicy !== PullPolicy.PULL_ALWAYS)
    try {
      return await inspect();
    } catch (error) {
      const isMissing = error instanceof TswarmError && error.code === "not_found";
      if (!isMissing || pullPolicy === PullPolicy.PULL_NEVER) throw error;
    }
  await pullImage(cli, image, platform, quiet);
  return inspect();
};

/** Only the managers know where volumes are. @param tiedTo the node of `--node`, or of containers that the flags name */
const placeOf = async (
  cli: Cli,
  { node: chosen, spec }: RunContainerRequest,
  tiedTo: string,
): Promise<Pick<RunContainerRequest, "node" | "nodeChoice">> => {
  const node = tiedTo || (await connectedNode(cli));
  if (chosen !== "" || namedVolumes(spec!.container!.mounts).length === 0) return { node };
  return { node, nodeChoice: tiedTo === "" ? NodeChoice.NODE_PREFERRED : NodeChoice.NODE_IMPLIED };
};

/**
 * Chooses the node, and applies the flags that refer to other containers, --platform and --publish-all. The node is empty if tsctl
 * is connected to a manager directly: that manager chooses one.
 */
export const completeRequest = async (
  cli: Cli,
  request: RunContainerRequest,
  flags: RunFlags,
): Promise<RunContainerRequest> => {
  const { platform = "", publishAll = false } = flags;
  const container = request.spec!.container!;
  const place = await placeOf(cli, request, await useOtherContainers(cli, request, flags));
  if (platform === "" && !publishAll) return { ...request, ...place };
  const image = await readImage(cli, container, flags);
  // The name may mean the image of another platform on the node of the container.
  if (platform !== "") container.imageDigest = image.digest;
  const declared = Object.keys(parseImageConfig(image.config).ExposedPorts ?? {});
  const exposed = publishAll ? [...declared, ...container.exposedPorts] : [];
  return { ...request, ...place, ports: [...request.ports, ...publishOthers(exposed, request.ports)] };
};

/** Creates a container, prints warnings, and writes its id to `idFile`. Throws `conflict` if that file exists. */
export const createContainer = async (
  cli: Cli,
  request: RunContainerRequest,
  idFile: string | undefined,
): Promise<Task> => {
  if (idFile !== undefined && cli.archives.kindOf(idFile) !== undefined)
    throw fieldError("conflict", "--cidfile", `${idFile} exists already`, "Remove it, or name another file");
  return withIdFile(cli, idFile, async (saveId) => {
    const { task, warnings } = await (await cli.control()).runContainer(request);
    await saveId(task!.id);
    warn(cli, ...warnings);
    if (request.nodeChoice === NodeChoice.NODE_PREFERRED && ![request.node, ""].includes(task!.nodeId)) {
      const { node } = await readNode(cli, task!.nodeId);
      writeLine(cli.err, `${task!.name} is on ${nodeName(node!)}, with its volumes`);
    }
    return task!;
  });
};
