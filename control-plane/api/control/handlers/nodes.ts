// The calls of the Control API for nodes.

import { fieldError } from "#base/errors.ts";
import { refuseOlderClient } from "#control-plane/api/control/older-clients.ts";
import { followSpecVersions } from "#control-plane/api/control/spec-versions.ts";
import * as ops from "#control-plane/operations/index.ts";
import { strandedClients } from "#control-plane/operations/networks/vpn-clients.ts";
import { checkEvictions } from "#control-plane/operations/nodes/evictions.ts";
import { giveUpVolumes } from "#control-plane/operations/volumes/lost-data.ts";
import { reservedBy } from "#control-plane/scheduler/candidate.ts";
import { checkManagerAddress, comesFrom } from "#control-plane/state/reports/node-report.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { ReplicatedLog } from "#control-plane/store/log/log.ts";
import type { NodeView } from "#proto/gen/control.ts";
import type { Node } from "#proto/gen/types.ts";
import { isDrained } from "#proto/model/node.ts";
import type { ControlHandlers, StateAccess } from "./state-access.ts";

const nodeView = (state: ReadTx, log: ReplicatedLog, node: Node): NodeView => {
  const member = log.status().members.find((m) => m.nodeId === node.id);
  const managerReachability = member?.reachable ? "reachable" : "unreachable";
  return {
    node: member ? { ...node, manager: { raftId: member.raftId, addr: member.addr } } : node,
    reachability: member === undefined ? "" : managerReachability,
    leader: member?.leader ?? false,
    reserved: reservedBy(state.tasksOfNode(node.id)),
  };
};

export const nodeHandlers = ({ state, read, writeAlone, current }: StateAccess, log: ReplicatedLog) => {
  const presentVersion = followSpecVersions(state, "node");
  return {
    listNodes: ({ filters }) =>
      read((tx) => ({ nodes: ops.selectNodes(tx, filters).map((node) => nodeView(tx, log, node)) })),
    getNode: ({ ref }) => read((tx) => ({ node: nodeView(tx, log, ops.resolveNode(tx, ref)) })),
    async updateNode(request, call) {
      const { updated, warnings } = await writeAlone(call, (tx, ctx) => {
        const node = ops.resolveNode(tx, request.id);
        refuseOlderClient(tx, call);
        const updated = ops.updateNode(tx, ctx, { ...request, version: presentVersion(node.id, request.version) });
        // The user has accepted the drain and its deadline before.
        const goesOn = isDrained(node) && isDrained(updated) && request.drainDeadlineMs === undefined;
        return { updated, warnings: checkEvictions(tx, updated, ctx.now, goesOn || request.allowDowntime === true) };
      });
      return { node: current("node", updated), warnings };
    },
    async removeNode({ ref, force }, call) {
      const members = log.status().members.map(({ nodeId }) => nodeId);
      return writeAlone(call, (tx, ctx) => {
        const node = ops.removeNode(tx, ctx, { ref, force, members });
        return { warnings: [...giveUpVolumes(tx, ctx, node), ...strandedClients(tx, node)] };
      });
    },
    async moveManager({ addr }, { peer }) {
      const { members } = log.status();
      const member = members.find((m) => m.nodeId === peer?.nodeId);
      if (member === undefined)
        throw fieldError(
          "not_found",
          "node",
          "the caller is not a manager",
          "Only a manager can change its own address",
        );
      const checked = checkManagerAddress(member.nodeId, addr, members);
      // The dispatcher decides which host is the node. Otherwise a copy of its disk could take its place in the quorum.
      const known = await read((tx) => tx.get("node", member.nodeId)?.status?.addr ?? "");
      if (!comesFrom(checked, known))
        throw fieldError("conflict", "addr", `the node is at ${known}`, "Wait until its agent has connected");
      await log.addMember(member.nodeId, checked);
      return {};
    },
  } satisfies ControlHandlers;
};
