// The remedy for a task that finds no node, by the filter of the scheduler that rejects the closest node.

import { isSameName } from "#base/text/same-name.ts";
import type { Cluster, Task } from "#diagnosis/records/cluster.ts";
import { recreateSecretCommand } from "#proto/model/recreate-secret.ts";
import { commandLine } from "./command-line.ts";

/** `filter` is empty if the task names no obstacle. */
export const OBSTACLE = {
  filter: "resources",
  subject: "memory",
  node: "node2",
  isNodeReady: true,
  running: 2,
  stack: "",
  separatesWriters: false,
};

export const obstacleOf = ({ nodes, services }: Cluster, { task, service }: Task): typeof OBSTACLE => {
  const { filter = "", subject = "", node = "" } = task.obstacle ?? {};
  const isNodeReady = nodes.some(({ name, isReady }) => name === node && isReady);
  const { running = 0, stack = "", separatesWriters = false } = services.find(({ id }) => id === service) ?? {};
  return { filter, subject, node, isNodeReady, running, stack, separatesWriters };
};

/** What the remedy does besides helping, as a further sentence. Empty if there is nothing to consider. */
export const placementCaution = ({ filter, running, separatesWriters }: typeof OBSTACLE): string => {
  if (filter === "max-replicas" && separatesWriters)
    return ". Replicas on one node would write to the same files, so keep the limit. Add a node, or run fewer replicas";
  return filter === "host-address" || (filter === "host-port" && running === 0)
    ? ". A port that is published without a mode and an address is open on all addresses of all nodes"
    : "";
};

export const placementRemedy = (args: typeof OBSTACLE & { readonly service: string }): string => {
  const { service, filter, subject, node, isNodeReady, running } = args;
  switch (filter) {
    case "":
      return commandLine`tsctl service ps --no-trunc ${service}`;
    case "available":
      return isNodeReady
        ? commandLine`tsctl node update --availability active ${node}`
        : commandLine`tsctl describe node ${node}`;
    case "constraint": {
      const [, key, value] = /^node\.labels\.(.+?)\s*==\s*(.+)$/.exec(subject) ?? [];
      if (key !== undefined) return commandLine`tsctl node update --label-add ${`${key}=${value}`} NODE`;
      return commandLine`tsctl service update --constraint-rm ${subject} ${service}`;
    }
    case "resources":
      if (subject === "cpu") return commandLine`tsctl service update --reserve-cpu CPUS ${service}`;
      return commandLine`tsctl service update --reserve-memory SIZE ${service}`;
    case "generic-resources":
      return commandLine`tsctl service update --generic-resource-add KIND=N ${service}`;
    case "volumes":
      return "tsctl volume ls";
    case "secret":
      return recreateSecretCommand(subject, args.stack);
    case "image":
      return "tsctl image load --input FILE";
    case "max-replicas":
      if (!args.separatesWriters) return commandLine`tsctl service update --replicas-max-per-node 0 ${service}`;
      return running > 0 ? commandLine`tsctl service scale ${`${service}=${running}`}` : "tsctl node ls";
    case "avoid":
      // If the service is the avoided one, its tasks show which other service has the rule.
      if (isSameName(subject, service)) return commandLine`tsctl service ps --no-trunc ${service}`;
      return commandLine`tsctl service update --avoid-rm ${subject} ${service}`;
    case "wanted-platform":
      return commandLine`tsctl service update --platform-add OS/ARCH ${service}`;
    case "host-port":
    case "host-address":
      if (filter === "host-port" && running > 0) return commandLine`tsctl service scale ${`${service}=${running}`}`;
      return commandLine`tsctl service update --publish-rm TARGET --publish-add PORT ${service}`;
    default:
      return commandLine`tsctl describe node ${node}`;
  }
};
