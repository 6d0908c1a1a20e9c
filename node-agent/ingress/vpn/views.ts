// Keeps VPN clients from the parts of the agent that take each task for a container. Pure.

import type { View } from "#node-agent/cluster/session/view.ts";
import type { Task } from "#proto/gen/types.ts";
import { isVpnClient } from "#proto/model/vpn.ts";

export const vpnClientsOf = ({ tasks }: View): Task[] => [...tasks.values().filter(isVpnClient)];

/** Readers compare the tasks of two views by identity. */
const containersOf = new WeakMap<View["tasks"], View["tasks"]>();

export const withoutVpnClients = (view: View): View => {
  let tasks = containersOf.get(view.tasks);
  if (tasks === undefined) {
    const containers = [...view.tasks].filter(([, task]) => !isVpnClient(task));
    tasks = containers.length === view.tasks.size ? view.tasks : new Map(containers);
    containersOf.set(view.tasks, tasks);
  }
  return tasks === view.tasks ? view : { ...view, tasks };
};
