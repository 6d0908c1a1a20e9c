// Applies the flags of `run` and `create` that name other containers. The new container runs on the node of these, because their
// volumes, namespaces and default network are there.

import { fieldError } from "#base/errors.ts";
import type { RunContainerRequest } from "#proto/gen/control.ts";
import type { Task } from "#proto/gen/types.ts";
import { mountsFrom, parseVolumesFrom } from "#proto/model/container-volumes.ts";
import { namespaceOwners } from "#proto/model/shared-namespaces.ts";
import { checkLinkedRuns, parseLinks } from "#specs/container/links.ts";
import type { RunFlags } from "#specs/flags/container.ts";
import type { Cli } from "#tsctl/cli.ts";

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
    checkLinkedRuns(alias, task);
    spec!.networks[0]!.links[alias] = task.name;
  }
  for (const { field, ref } of namespaceOwners(spec!)) await find(field, ref);
  return commonNode(cli, node, others);
};
