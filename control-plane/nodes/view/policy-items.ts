// The items with which nodes enforce network policies. As in items.ts, undefined means that there is none.

import { withoutLength } from "#control-plane/state/keys.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { contains, familyOf, isAddress } from "#net/model/cidr.ts";
import type { Assignment } from "#proto/gen/dispatcher.ts";
import { isLost } from "#proto/model/node.ts";
import { isAttached } from "#proto/model/task.ts";
import { isBehindNat } from "#proto/model/tunnel.ts";
import { workloadIdOf } from "#specs/policy/workload.ts";
import { attachmentTo, shared } from "./items.ts";
import type { PolicyIndex } from "./policy-index.ts";

/** The items that all nodes get are sent like those of a network with this id. */
export const POLICY_TABLE = "policy";

export const guardedItem = (policies: PolicyIndex, networkId: string): Assignment | undefined =>
  policies.isGuarded(networkId) ? shared({ $case: "guarded", value: { networkId } }) : undefined;

/** Unlike an endpoint, it also exists while the task accepts no connections, and while its node is lost. */
export const ownerItem = (state: ReadTx, networkId: string, taskId: string): Assignment | undefined => {
  const task = state.get("task", taskId);
  const attachment = task && attachmentTo(task, networkId);
  if (task === undefined || attachment === undefined || !isAttached(task)) return undefined;
  const [ipv4, ipv6] = [withoutLength(attachment.ipv4), withoutLength(attachment.ipv6)];
  const value = { networkId: "", taskId, workloadId: workloadIdOf(task), nodeId: task.nodeId, ipv4, ipv6 };
  return shared({ $case: "owner", value });
};

export const workloadItem = (policies: PolicyIndex, id: string): Assignment | undefined => {
  const value = policies.forNodes(id);
  return value && shared({ $case: "workload", value });
};

export const portsItem = (state: ReadTx, taskId: string): Assignment | undefined => {
  const task = state.get("task", taskId);
  if (task === undefined || task.ports.length === 0 || !isAttached(task)) return undefined;
  const { nodeId, ports } = task;
  return shared({ $case: "ports", value: { taskId, workloadId: workloadIdOf(task), nodeId, ports } });
};

/** Other hosts have the same addresses in these prefixes. */
const LOCAL = ["127.0.0.0/8", "169.254.0.0/16", "::1/128", "fe80::/10"];

const isSingle = (prefix: string): boolean => prefix.endsWith(familyOf(prefix) === 4 ? "/32" : "/128");

export const nodeItem = (state: ReadTx, nodeId: string): Assignment | undefined => {
  const node = state.get("node", nodeId);
  if (node === undefined || node.status?.left) return undefined;
  const reported = (node.description?.addresses ?? []).filter(isSingle).map(withoutLength);
  const floating = node.description?.floating?.addresses ?? [];
  // The last report of a lost node still has the floating addresses that another one has taken over.
  const held = isLost(node) ? reported.filter((address) => !floating.includes(address)) : [...reported, ...floating];
  const valid = (all: readonly string[]): string[] =>
    [...new Set(all)]
      .filter((address) => isAddress(address) && !LOCAL.some((prefix) => contains(prefix, address)))
      .sort();
  const addresses = valid([node.status?.addr ?? "", node.tunnel?.address ?? "", ...(isBehindNat(node) ? [] : held)]);
  return shared({ $case: "node", value: { nodeId, addresses, lanAddresses: isBehindNat(node) ? valid(held) : [] } });
};
