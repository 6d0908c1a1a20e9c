// Ends the proxy's connections to the tasks of a lost host, whose requests would otherwise wait until TCP gives up.
//
// That can't be undone, so it takes two facts: the host is silent, and the managers have removed the task's endpoint. A
// suspicion alone may be wrong. A removal alone may concern a task that has ended with its last answer still in a buffer.
import { join } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { containerNs } from "#net/model/ifname.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import { proxyEndpointOf } from "#node-agent/network/desired/proxy-attachment.ts";

/** The addresses on a network that silent hosts have in the view `before`, and no longer in `after`. */
export const lostAddresses = (before: View, after: View, networkId: string, silent: readonly string[]): Set<string> => {
  const hosts = new Set(silent);
  const lost = new Set<string>();
  for (const [key, endpoint] of before.endpoints)
    if (endpoint.networkId === networkId && hosts.has(endpoint.vtep) && !after.endpoints.has(key))
      lost.add(endpoint.ipv4 || endpoint.ipv6);
  return lost;
};

type Node = { readonly nodeId: string; readonly runDir: string; readonly silent: readonly string[] };

export const endLostConnections = async (
  before: View,
  after: View,
  { nodeId, runDir, silent }: Node,
): Promise<void> => {
  const proxy = silent.length > 0 && proxyEndpointOf(after, nodeId);
  if (!proxy) return;
  const lost = lostAddresses(before, after, proxy.networkId, silent);
  if (lost.size === 0) return;
  const { listSockets, STATE } = await import("#net/probe/socket-diag.ts");
  const { destroyTcpSocket } = await import("#net/policy/sockets.ts");
  const namespace = join(runDir, "netns", containerNs(proxy.taskId));
  for (const socket of await listSockets(namespace, "tcp", [STATE.ESTABLISHED], 0, ({ peer }) => lost.has(peer))) {
    destroyTcpSocket(namespace, socket);
    // There may be thousands.
    await nextTurn();
  }
};
