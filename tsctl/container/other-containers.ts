// Applies the flags of `run` and `create` that name other containers. The new container runs on the node of these, because their
// volumes, namespaces and default network are there.

import { fieldError } from "#base/errors.ts";
import { resolveOtherContainers } from "#client/other-containers.ts";
import type { RunContainerRequest } from "#proto/gen/control.ts";
import type { Mount, Task } from "#proto/gen/types.ts";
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
  { volumesFrom = [], link = [], volume = [] }: RunFlags,
): Promise<string> => {
  const others: Named[] = [];
  const find = async (field: string, ref: string): Promise<Task> => {
    const { task } = await (await cli.control()).getTask({ ref });
    others.push({ field, task: task! });
    return task!;
  };
  // Links on other networks than the default one may name containers of any node.
  const links = { field: "--link", values: spec!.networks[0]?.target === "bridge" ? link : [] };
  const isBarePath = ({ source, target }: Mount): boolean => source === "" && volume.includes(target);
  const settings = { links, volumesFrom: { field: "--volumes-from", values: volumesFrom }, isBarePath };
  await resolveOtherContainers(spec!, settings, find);
  return commonNode(cli, node, others);
};
