// Warnings about a standalone container that was accepted.

import { enforcementWarnings } from "#control-plane/operations/policy/enforceable.ts";
import { hasVolume } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Node, Task } from "#proto/gen/types.ts";
import { nodeName } from "#proto/model/object-names.ts";

/**
 * Warns if the container begins with an empty volume, although another node has files in one of this name. Services run
 * where their volumes are, but the node of a container is usually the one that the user is connected to.
 */
const newVolumeWarnings = (tx: ReadTx, { nodeId, byWorker, spec }: Task): string[] => {
  const node = tx.get("node", nodeId);
  // Workers may not see what other nodes have.
  if (node === undefined || byWorker) return [];
  const has = ({ id }: Node, name: string): boolean => hasVolume(tx, id, name);
  return (spec?.container?.mounts ?? []).flatMap(({ type, source: name, driverOpts }) => {
    if (type !== "volume" || Object.keys(driverOpts).length > 0 || has(node, name)) return [];
    const [holder] = [...tx.all("node")].filter((other) => has(other, name));
    if (holder === undefined) return [];
    const host = nodeName(holder);
    return `volume ${name} is new on ${nodeName(node)}. To use the files of the one on ${host}, run the container there`;
  });
};

export const containerWarnings = (tx: ReadTx, task: Task): string[] => [
  ...newVolumeWarnings(tx, task),
  ...enforcementWarnings(tx, task.spec),
];
