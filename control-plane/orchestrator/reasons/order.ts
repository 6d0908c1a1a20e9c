// Whether a task keeps running until its successor works. By default it does so only where there is room for both.

import type { Room } from "#control-plane/scheduler/replacement.ts";
import type { Task } from "#proto/gen/types.ts";
import { insistsOnStartFirst } from "#specs/update-policy.ts";
import { type ClassifiedSlot, findsNoNode } from "../classify.ts";
import type { View } from "../pass.ts";
import { isStartFirst, updateConfigOf } from "../rollout/status.ts";

/** For a move. The successor is simply tried, and the old task stops if that finds no node or address. */
export const movesBeside = ({ service }: View, slot: ClassifiedSlot): boolean =>
  insistsOnStartFirst(service) || (isStartFirst(service) && !slot.live.some(findsNoNode));

/**
 * For an update. It asks beforehand, because a task that stops first must wait for the new image, and keeps its room for its
 * successor. Another service may still take the room in the same pass. The old task then yields its own, if that is enough.
 */
export const updatesBeside = ({ service }: View, room: Room, slot: ClassifiedSlot, old: Task): boolean => {
  const config = updateConfigOf(service);
  if (insistsOnStartFirst(service, config)) return true;
  if (!isStartFirst(service, config)) return false;
  const successor = slot.live.find((task) => slot.current.includes(task));
  if (successor === undefined) return room.take(service, old, { keepsOld: true }) === undefined;
  return !findsNoNode(successor) || room.take(service, old) !== undefined;
};
