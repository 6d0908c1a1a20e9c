// Gives a restored cluster its further managers.

import { type Node, NodeRole } from "#proto/gen/types.ts";
import { isManager } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { isBehindNat } from "#proto/model/tunnel.ts";
import { cutOffFrom, publicAddressOf } from "#specs/network/tunnels.ts";
import type { Cli } from "#tsctl/cli.ts";
import { changeNode } from "#tsctl/node/change.ts";

/**
 * The first workers that all nodes can reach. An even number of managers would survive no more failures than one less.
 * @param wanted the number of managers that the cluster had
 */
export const workersToPromote = (nodes: readonly Node[], wanted: number): Node[] => {
  const managers = nodes.filter(isManager).length;
  const reachable = nodes.filter(
    (node) => !isManager(node) && !isBehindNat(node) && !cutOffFrom(publicAddressOf(node), nodes),
  );
  const most = Math.min(managers + reachable.length, wanted);
  const odd = most % 2 === 0 ? most - 1 : most;
  return reachable.slice(0, Math.max(odd - managers, 0));
};

/** @param nodeIds in the order of the hosts */
export const restoreManagers = async (cli: Cli, nodeIds: readonly string[], wanted: number): Promise<void> => {
  const control = await cli.control();
  const nodes = await Promise.all(nodeIds.map(async (ref) => (await control.getNode({ ref })).node!.node!));
  for (const node of workersToPromote(nodes, wanted)) {
    await changeNode(cli, node.id, (spec) => ({ ...spec, role: NodeRole.MANAGER }));
    cli.out.write(`Promoted ${nodeName(node)} to a manager.\n`);
  }
};
