// The list of hosts that have a copy of a node's disk. nodes/dispatcher/second-hosts.ts finds them.
import { fieldError } from "#base/errors.ts";
import type { Tx, WriteContext } from "#control-plane/state/types.ts";
import type { Node, SecondHost } from "#proto/gen/types.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";

/** A whole fleet may start from one image. Further hosts are refused without being listed. */
const MOST_LISTED = 8;

/** An address is listed once, so that a host can't cause a write with each attempt. */
export const addSecondHost = (
  tx: Tx,
  ctx: WriteContext,
  nodeId: string,
  host: Pick<SecondHost, "addr" | "linkMac">,
): void => {
  const node = tx.get("node", nodeId);
  if (node === undefined || node.secondHosts.length >= MOST_LISTED) return;
  if (node.secondHosts.some(({ addr }) => addr === host.addr)) return;
  tx.put("node", { ...node, secondHosts: [...node.secondHosts, { ...host, since: ctx.now, accepted: false }] });
};

export const forgetSecondHost = (tx: Tx, nodeId: string, addr: string): void => {
  const node = tx.get("node", nodeId);
  if (!node?.secondHosts.some((host) => host.addr === addr)) return;
  tx.put("node", { ...node, secondHosts: node.secondHosts.filter((host) => host.addr !== addr) });
};

/** Returns the node with the second host at `addr` accepted. Throws TswarmError `not_found` or `conflict`. */
export const withAcceptedHost = (node: Node, addr: string): Node => {
  const name = nodeName(node);
  if (!node.secondHosts.some((host) => host.addr === addr))
    throw fieldError(
      "not_found",
      "acceptHost",
      `no host at ${addr} is trying to connect as ${name}`,
      "Start its agent, and use the address that `tsctl status` names",
    );
  if (isReady(node))
    throw fieldError(
      "conflict",
      "acceptHost",
      `${name} is still ready at ${node.status?.addr}`,
      "Shut that host down, and wait until the node is down",
    );
  return { ...node, secondHosts: node.secondHosts.map((host) => ({ ...host, accepted: host.addr === addr })) };
};
