// The moves, backups and restores that need a finding. Waits for a service's budget, and failed backups, have their own.

import { hasAllVolumes } from "#control-plane/scheduler/moving-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { VolumeTrouble } from "#proto/gen/quorum.ts";
import { MovePhase, type VolumeMove } from "#proto/gen/types.ts";
import { isOver } from "#proto/model/volume-move.ts";
import { WORK_TABLES } from "./activity.ts";

/** Shorter waits are usual. */
const NOTICED_MS = 30_000;

const beganAt = ({ meta }: VolumeMove): number => meta?.createdAt ?? 0;

/** A user has cancelled it, has tried again, or has removed the volume or its node. */
const isSettled = (tx: ReadTx, move: VolumeMove): boolean => {
  const repeats = (other: VolumeMove): boolean =>
    beganAt(other) > beganAt(move) &&
    other.fromNodeId === move.fromNodeId &&
    other.volumes.some((name) => move.volumes.includes(name));
  return move.isCancelled || !hasAllVolumes(tx, move.fromNodeId, move) || [...tx.all("move")].some(repeats);
};

const moveTroubles = (tx: ReadTx, move: VolumeMove): VolumeTrouble[] => {
  const { volumes, phase, message, budgetWait, activity, meta } = move;
  const trouble = { volumes, work: "move", reason: message, since: beganAt(move), hasFailed: false };
  if (phase === MovePhase.MOVE_FAILED && !isSettled(tx, move))
    return [{ ...trouble, since: meta?.updatedAt ?? 0, hasFailed: true }];
  if (isOver(move) || message === "" || budgetWait || activity) return [];
  if (phase !== MovePhase.MOVE_CANCELLING) return [trouble];
  return [{ ...trouble, reason: `the destination has not removed its copy yet (${message})` }];
};

export const volumeTroubles = (tx: ReadTx, now: number): VolumeTrouble[] => {
  const troubles = [...tx.all("move")].flatMap((move) => moveTroubles(tx, move));
  for (const work of WORK_TABLES)
    for (const record of tx.all(work)) {
      if (!record.activity?.isWaiting) continue;
      const { text, since } = record.activity;
      const volumes = "volumes" in record ? record.volumes : [record.volume].filter(Boolean);
      troubles.push({ volumes, work, reason: `it ${text}`, since, hasFailed: false });
    }
  return troubles.filter(({ hasFailed, since }) => hasFailed || now - since >= NOTICED_MS);
};
