// Says from where this node pings the containers of other nodes (path-probes.ts). Usually only its containers do that. On the
// ingress network they reach only their own stack, so the node joins them with its own address there. It also forwards connections
// to published ports without having a container. Such a node pings only while no manager tells it which backends are gone.

import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { containerNs, overlayNs } from "#net/model/ifname.ts";
import type { Measured } from "#net/probe/outcome.ts";
import { probePing } from "#net/probe/ping.ts";
import { probeTcp } from "#net/probe/tcp.ts";
import { ingressOf } from "#node-agent/cluster/session/view.ts";
import type { NetworkingInputs } from "#node-agent/network/desired/inputs.ts";
import type { PathProbesOptions } from "#node-agent/network/reconciler/path-probes.ts";
import { Task } from "#proto/gen/types.ts";
import { CLOSED_PORT, isSignOfLife } from "#proto/model/silent-path.ts";
import { endpointKey, fullKey } from "#proto/node-view/keys.ts";

/** A container may ignore pings. Its refusal of a connection proves the path as well. */
const pingOrConnect = async (netnsPath: string, address: string, timeoutMs: number): Promise<Measured> => {
  const ping = probePing(netnsPath, address, timeoutMs);
  const early = await Promise.race([ping, sleep(timeoutMs / 2, undefined, { ref: false })]);
  if (early !== undefined && !["unreachable", "refused"].includes(early.outcome)) return early;
  const probe = { address, port: CLOSED_PORT, timeoutMs: timeoutMs / 2, httpPath: "", httpHost: "", hold: undefined };
  return isSignOfLife(await probeTcp(netnsPath, probe)) ? { outcome: "answered" } : ping;
};

export const pingSources = (
  inputs: NetworkingInputs,
  runDir: string,
  hasManager: () => boolean,
): Pick<PathProbesOptions, "tasks" | "ping"> => {
  /** Stands for the node itself. It must remain the same object, or it would count as a new container. */
  let node = Task.fromPartial({ name: "the routing mesh" });
  const pathOf = (namespace: string): string => join(runDir, "netns", namespace);
  return {
    tasks() {
      const tasks = [...inputs.tasks.values()];
      const networkId = ingressOf(inputs.view)?.id;
      if (networkId === undefined) return tasks;
      const hasContainer = tasks.some(({ attachments }) => attachments.some((a) => a.networkId === networkId));
      if (!hasContainer && hasManager()) return tasks;
      if (node.attachments[0]?.networkId !== networkId)
        node = Task.fromPartial({ name: node.name, attachments: [{ networkId }] });
      return [...tasks, node];
    },
    async ping(taskId, address, timeoutMs) {
      if (taskId !== node.id) return pingOrConnect(pathOf(containerNs(taskId)), address, timeoutMs);
      const network = ingressOf(inputs.view);
      const own = network && inputs.view.endpoints.get(fullKey(network.id, endpointKey(inputs.self.nodeId)));
      if (network === undefined || own === undefined) return { outcome: "failed" };
      // The kernel would choose the address of the gateway, which each node has.
      return probePing(pathOf(overlayNs(network.vni)), address, timeoutMs, own.ipv4 || own.ipv6);
    },
  };
};
