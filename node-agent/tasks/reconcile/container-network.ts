// Gives a container its network namespace, its hostname and its files in /etc: its own, or those of another container.

import type { ContainerSpec } from "#node-agent/containers/runtime/runtime.ts";
import { withPresentAddresses } from "#node-agent/network/lan/lan-addresses.ts";
import type { Networking } from "#node-agent/network/reconciler/networking.ts";
import type { Entry } from "#node-agent/tasks/reconcile/entry.ts";
import { hostnameOf, shareEtcFiles, writeEtcFiles } from "#node-agent/tasks/reconcile/etc-files.ts";
import type { NamespaceOwners } from "#node-agent/tasks/reconcile/namespace-owners.ts";
import { taskPaths } from "#node-agent/tasks/reconcile/task-files.ts";

type Options = { readonly tasksDir: string; readonly networking: Networking; readonly owners: NamespaceOwners };

/** Throws `conflict` if the container should use the network of one that does not run. */
export const connectContainer = async (
  { tasksDir, networking, owners }: Options,
  entry: Entry,
): Promise<Pick<ContainerSpec, "netns" | "hostname">> => {
  const { task } = entry;
  const paths = taskPaths(tasksDir, task.id);
  if (task.networkOwner !== "") {
    const { task: owner } = owners.running(task.networkOwner);
    const netns = networking.namespaceOf(owner);
    shareEtcFiles(taskPaths(tasksDir, owner.id), paths);
    return { netns: netns === "host" ? netns : { ...netns, isJoined: true }, hostname: hostnameOf(owner, netns) };
  }
  const netns = await networking.attach(task);
  entry.task = withPresentAddresses(entry.task, networking.lanAddresses(task.id));
  writeEtcFiles({ task: entry.task, netns, paths, hostGateway: networking.hostGateway(task) });
  return { netns, hostname: hostnameOf(task, netns) };
};
