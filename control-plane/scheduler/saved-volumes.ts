// Which copies of a volume count while it is restored.

import type { ReadTx } from "#control-plane/state/types.ts";
import { RestorePhase, type VolumeRestore } from "#proto/gen/types.ts";
import { isRestoreOver } from "#proto/model/backup.ts";

/** The restores in progress of any of these volumes. */
export const restoresOf = (tx: Pick<ReadTx, "all">, names: ReadonlySet<string>): VolumeRestore[] =>
  [...tx.all("restore")].filter((restore) => !isRestoreOver(restore) && names.has(restore.volume));

/** The ids of the nodes whose copies no longer count. */
export const staleNodesOf = ({ phase, replacedNodeIds }: VolumeRestore): readonly string[] =>
  phase === RestorePhase.RESTORE_CLEANING ? replacedNodeIds : [];
