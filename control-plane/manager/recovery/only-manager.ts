// Prepares a state for a cluster with a single manager.

import { fieldError } from "#base/errors.ts";
import type { State, Tx, WriteContext } from "#control-plane/state/types.ts";
import { restartRestores } from "#control-plane/volumes/restore/recovery.ts";
import { Command } from "#proto/gen/store.ts";
import { type Node, NodeRole } from "#proto/gen/types.ts";
import { isManager } from "#proto/model/node.ts";

/**
 * Number of log indexes that a recovery or restore skips. The old cluster may have committed more changes than the
 * backup or log contains, and versions of objects are log indexes. A client that has seen a version must not get
 * different contents with the same version. The gap is enough for 55 hours at 5,000 changes per second.
 */
export const INDEX_GAP = 1_000_000_000;

/**
 * Makes the node the only manager. Demotes all other managers to workers and returns them. Their nodes stay in the
 * cluster: if the agent still runs, its tasks continue. If not, the node is marked down and its tasks are replaced as
 * usual.
 */
export const becomeOnlyManager = (tx: Tx, nodeId: string): Node[] => {
  const own = tx.get("node", nodeId);
  if (own?.spec === undefined)
    throw fieldError("conflict", "node", `${nodeId} is not a node of this cluster`, "Restore a backup on it instead");
  if (own.spec.role !== NodeRole.MANAGER) tx.put("node", { ...own, spec: { ...own.spec, role: NodeRole.MANAGER } });
  // The nodes may be further than this state, and an outdated move could remove the copy that is in use.
  for (const { id } of [...tx.all("move")]) tx.delete("move", id);
  restartRestores(tx);
  const others = [...tx.all("node")].filter((n) => n.id !== nodeId && isManager(n));
  for (const node of others) {
    // Revokes their manager certificates, as any demotion does.
    const certificatesSince = Math.max(node.certificatesSince, node.certificateShown) + 1;
    tx.put("node", {
      ...node,
      spec: { ...node.spec!, role: NodeRole.WORKER },
      certificatesSince,
      certificateDue: true,
    });
  }
  return others;
};

/** Applies the writes of `change` to the state as a command with the given index, without a replicated log. */
export const applyWithoutLog = <T>(
  state: State,
  index: number,
  context: WriteContext,
  change: (tx: Tx, context: WriteContext) => T,
): T => {
  const tx = state.begin();
  const value = change(tx, context);
  const command = Command.fromPartial({ id: context.newId(), time: context.now, changes: tx.changes() });
  const result = state.apply(index, command);
  if (!result.ok) throw fieldError("internal", `${result.table} ${result.id}`, result.reason, "Report it");
  return value;
};
