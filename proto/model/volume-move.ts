// Predicates over the moves of volumes.
import { MovePhase, type VolumeMove } from "#proto/gen/types.ts";

export const isOver = ({ phase }: VolumeMove): boolean =>
  phase === MovePhase.MOVE_DONE || phase === MovePhase.MOVE_FAILED;

/** The copy on the destination counts. */
export const hasSwitched = ({ phase }: VolumeMove): boolean =>
  phase >= MovePhase.MOVE_STARTING && phase <= MovePhase.MOVE_DONE;

/** Such as "volume data, wal". */
export const volumesText = ({ volumes }: Pick<VolumeMove, "volumes">): string => `volume ${volumes.join(", ")}`;
