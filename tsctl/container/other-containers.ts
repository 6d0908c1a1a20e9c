// Applies the flags of `run` and `create` that name other containers. The new container runs on the node of these, because their
// volumes, namespaces and default network are there.

import { fieldError, TswarmError } from "#base/errors.ts";
import type { RunContainerRequest } from "#proto/gen/control.ts";
import type { Task } from "#proto/gen/types.ts";
import { mountsFrom, parseVolumesFrom } from "#specs/container-volumes.ts";
import type { RunFlags } from "#specs/flags/container.ts";
import { addLink, checkLinkedRuns, hasLinkVariables, parseLinks } from "#specs/links.ts";
import { namespaceOwners } from "#specs/shared-namespaces.ts";
import type { Cli } from "#tsctl/cli.ts";
import { readImagePorts } from "#tsctl/image/image-ports.ts";

/** A container, and the flag or field that names it. */
type Named = { readonly field: string; readonly task: Task };

/** Throws `conflict` unless the containers are on one node, and that is the chosen one. */
const commonNode = async (cli: Cli, chosen: string, others: readonly Named[]): Promise<string> => {
  const [first] = others;
  if (first === undefined) return chosen;
  const { nodeId, name } = first.task;
  const apart = others.find(({ task }) => task.nodeId !== nodeId);
  if (apart !== undefined) {
    const reason = `${name} and ${apart.task.name} are on different nodes`;
    throw fieldError("conflict", apart.field, reason, "Name containers of one node");
  }
  if (chosen === "") return nodeId;
  const { node } = await (await cli.control()).getNode({ ref: chosen });
  if (node?.node?.id === nodeId) return chosen;
  throw fieldError("conflict", first.field, `${name} is not on ${chosen}`, "Leave out --node");
};

/** Empty if the container is on another node, and the connected one does not have its image. */
const imagePortsOf = async (cli: Cli, { spec }: Task): Promise<readonly string[]> => {
  try {
    return (await readImagePorts(cli, spec!.container!.imageDigest)).exposedPorts;
  } catch (error) {
    if (error instanceof TswarmError && error.code === "not_found") return [];
    throw error;
  }
};

/** Adds to the request what it gets from other containers. Returns their node, or else that of the request. */
export const useOtherContainers = async (
  cli: Cli,
  { spec, node }: RunContainerRequest,
  { volumesFrom = [], link = [] }: RunFlags,
): Promise<string> => {
  const container = spec!.container!;
  const others: Named[] = [];
  const find = async (field: string, ref: string): Promise<Task> => {
    const { task } = await (await cli.control()).getTask({ ref });
    others.push({ field, task: task! });
    return task!;
  };
  for (const text of volumesFrom) {
    const { ref, readOnly } = parseVolumesFrom(text, "--volumes-from");
    const task = await find("--volumes-from", ref);
    container.mounts.push(...mountsFrom(task, readOnly, container.mounts, "--volumes-from"));
  }
  // As in Docker, links on other networks than the default one are only aliases.
  const links = spec!.networks[0]?.target === "bridge" ? parseLinks(link) : {};
  for (const [alias, name] of Object.entries(links)) {
    const task = await find("--link", name);
    if (hasLinkVariables(spec!)) checkLinkedRuns(alias, task);
    addLink(spec!, alias, task, await imagePortsOf(cli, task));
  }
  for (const { field, ref } of namespaceOwners(spec!)) await find(field, ref);
  return commonNode(cli, node, others);
};
