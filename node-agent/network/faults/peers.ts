// Finds the addresses that an injected fault concerns for a task of this node.
import { contains } from "#net/model/cidr.ts";
import type { Measured } from "#net/probe/outcome.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import type { FaultPeer } from "#proto/gen/fault.ts";
import type { Task } from "#proto/gen/types.ts";
import { isAtEnd } from "#proto/model/fault.ts";

/** On other networks and nodes, the same addresses may belong to other containers. */
export const addressesFor = (task: Task, peers: readonly FaultPeer[]): string[] => {
  const networks = new Set(["", ...task.attachments.map(({ networkId }) => networkId)]);
  const near = peers.filter(({ networkId, nodeId }) => networks.has(networkId) && ["", task.nodeId].includes(nodeId));
  return [...new Set(near.map(({ address }) => address))];
};

/** Whether a fault affects packets between a task and an address. Their loss then says nothing about the path. */
const isUnderFault = ({ faults, tasks }: Pick<View, "faults" | "tasks">, taskId: string, address: string): boolean => {
  const task = tasks.get(taskId);
  if (task === undefined) return false;
  const has = (peers: readonly FaultPeer[], wanted: string): boolean =>
    addressesFor(task, peers).some((peer) => (peer.includes("/") ? contains(peer, wanted) : peer === wanted));
  const own = task.attachments.flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6]).flatMap((cidr) => cidr.split("/")[0] || []);
  return faults.values().some(({ fault, peers, senders }) => {
    if (fault?.spec?.port !== 0) return false;
    if (isAtEnd(fault.spec.from, task) && has(peers, address)) return true;
    return has(senders, address) && own.some((ip) => has(peers, ip));
  });
};

type Ping = (taskId: string, address: string, timeoutMs: number) => Promise<Measured>;

/** Makes the node's own pings ignore what a fault affects. The doctor would otherwise blame the network between the nodes. */
export const sparingFaults = <Sources extends { readonly ping: Ping }>(sources: Sources, view: () => View): Sources => {
  const ping: Ping = async (taskId, address, ...rest) => {
    const result = isUnderFault(view(), taskId, address) ? undefined : await sources.ping(taskId, address, ...rest);
    return result === undefined || isUnderFault(view(), taskId, address) ? { outcome: "blocked" } : result;
  };
  return { ...sources, ping };
};
