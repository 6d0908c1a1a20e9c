// The requests of users: to begin a move, and to cancel one.

import { fieldError } from "#base/errors.ts";
import { naturalOrder } from "#base/text/natural-order.ts";
import { resolveNode } from "#control-plane/operations/references.ts";
import { isActive } from "#control-plane/scheduler/filters.ts";
import { movesOf } from "#control-plane/scheduler/moving-volumes.ts";
import { restoresOf } from "#control-plane/scheduler/saved-volumes.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import { allCopies } from "#control-plane/volumes/copies.ts";
import { type Obstacle, obstacleOf, type Route, withCompanions } from "#control-plane/volumes/users.ts";
import type { MoveVolumeRequest, Volume } from "#proto/gen/control.ts";
import { MovePhase, type Node, VolumeMove } from "#proto/gen/types.ts";
import { isUnfinished } from "#proto/model/backup.ts";
import { isMovable } from "#proto/model/data.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeName, nodeNameOr } from "#proto/model/object-names.ts";
import { isLive } from "#proto/model/task.ts";
import { isBehindNat } from "#proto/model/tunnel.ts";
import { hasSwitched, volumesText } from "#proto/model/volume-move.ts";

/** An error names the obstacles of at most this many nodes. */
const MOST_NAMED = 3;
/** They are written with each report of progress. */
const MOST_SPARE_NODES = 50;

const movingText = (tx: ReadTx, move: VolumeMove): string => {
  const [from, to] = [move.fromNodeId, move.toNodeId].map((id) => nodeNameOr(tx.get("node", id), id));
  return `${volumesText(move)} is being moved from ${from} to ${to}`;
};

/** A cancelled move is done with its source, although it may wait long for its destination. */
const involves = ({ phase, fromNodeId, toNodeId }: VolumeMove, nodeId: string): boolean =>
  nodeId === toNodeId || (nodeId === fromNodeId && phase !== MovePhase.MOVE_CANCELLING);

/** Throws `conflict` if a move needs the volume on this node. While the tasks are not stable yet, users may give up either copy. */
export const refuseIfMoving = (tx: ReadTx, name: string, nodeId: string): void => {
  const move = movesOf(tx, new Set([name])).find(
    (each) => involves(each, nodeId) && each.phase !== MovePhase.MOVE_STARTING,
  );
  if (move !== undefined) throw fieldError("conflict", "volume", movingText(tx, move), "Wait until that has ended");
};

type Found = Pick<Volume, "name" | "nodeId">;

/** @param route with an id if the move exists already */
const lastingObstacle = (
  tx: ReadTx,
  route: Route & { readonly id?: string },
  found: readonly Found[],
): Obstacle | undefined => {
  const to = tx.get("node", route.toNodeId)!;
  if (!isReady(to)) return { reason: `${nodeName(to)} is not ready`, remedy: "Choose another node" };
  const other = movesOf(tx, new Set(route.volumes)).find(
    (move) => move.id !== route.id && (involves(move, to.id) || involves(move, route.fromNodeId)),
  );
  if (other !== undefined)
    return { reason: movingText(tx, other), remedy: "Wait until that has ended, or use --cancel" };
  const [restore] = restoresOf(tx, new Set(route.volumes)).filter(
    (each) => isUnfinished(each) || each.replacedNodeIds.some((id) => id === to.id || id === route.fromNodeId),
  );
  if (restore !== undefined)
    return { reason: `${restore.volume} is being restored`, remedy: "Wait until that has ended" };
  const namesake = found.find(({ name, nodeId }) => nodeId === to.id && route.volumes.includes(name));
  if (namesake !== undefined)
    return {
      reason: `${nodeName(to)} has a volume ${namesake.name} already`,
      remedy: `Choose another node. If it is an old copy, remove it: tsctl volume rm --force --node ${nodeName(to)} ${namesake.name}`,
    };
  const obstacle = obstacleOf(tx, route);
  return obstacle?.remedy === undefined ? undefined : obstacle;
};

/** The move after its destination has removed its copy: it begins again with a spare node, or has failed. Must run alone. */
export const toSpareNode = (tx: ReadTx, move: VolumeMove): VolumeMove => {
  const found = allCopies(tx, move.volumes).map(({ record }) => record);
  const suits = (toNodeId: string): boolean =>
    tx.get("node", toNodeId) !== undefined && lastingObstacle(tx, { ...move, toNodeId }, found) === undefined;
  const index = move.spareNodeIds.findIndex(suits);
  if (index < 0) return { ...move, phase: MovePhase.MOVE_FAILED, spareNodeIds: [] };
  const [toNodeId, ...spareNodeIds] = move.spareNodeIds.slice(index);
  return {
    ...move,
    phase: MovePhase.MOVE_COPYING,
    toNodeId: toNodeId!,
    spareNodeIds,
    message: "",
    isRelayed: false,
    interruptions: 0,
  };
};

/** The nodes that accept tasks, the emptiest first. Those behind NAT come last, unless the source is one. */
const otherNodes = (tx: ReadTx, source: Node): Node[] =>
  [...tx.all("node")]
    .filter((node) => node.id !== source.id && isReady(node) && isActive(node))
    .map((node) => ({
      node,
      nat: Number(isBehindNat(node) && !isBehindNat(source)),
      tasks: tx.tasksOfNode(node.id).filter(isLive).length,
    }))
    .sort((a, b) => a.nat - b.nat || a.tasks - b.tasks || naturalOrder(nodeName(a.node), nodeName(b.node)))
    .map(({ node }) => node);

const sourceOf = (tx: ReadTx, name: string, copies: readonly Volume[]): Node => {
  const [copy, other] = copies;
  if (copy === undefined)
    throw fieldError("not_found", "volume", `there is no volume ${name} to move`, "See `tsctl volume ls`");
  if (other !== undefined) {
    const nodes = copies.map(({ hostname }) => hostname).join(", ");
    throw fieldError("conflict", "volume", `${name} is on several nodes: ${nodes}`, "Choose one with --from");
  }
  if (!isMovable(copy))
    throw fieldError(
      "invalid",
      "volume",
      `${name} has driver options, so its files are on a server or a device`,
      "Mount that on the other node",
    );
  const node = resolveNode(tx, copy.nodeId);
  if (isReady(node)) return node;
  throw fieldError("unavailable", "volume", `${name} is on ${nodeName(node)}, which is not ready`, "Wait until it is");
};

const cancelMove = (tx: Tx, name: string, moves: readonly VolumeMove[]): VolumeMove => {
  const [move, other] = moves;
  if (move === undefined)
    throw fieldError("not_found", "volume", `${name} is not being moved`, "See `tsctl volume ls`");
  if (other !== undefined)
    throw fieldError("conflict", "volume", `several copies of ${name} are being moved`, "Choose one with --from");
  if (hasSwitched(move)) {
    const to = nodeNameOr(tx.get("node", move.toNodeId), move.toNodeId);
    const remedy = `To go back to the original, scale its services to 0, and remove the new copy: tsctl volume rm --force --node ${to} ${name}`;
    throw fieldError("conflict", "volume", "tasks may have written to the new copy already", remedy);
  }
  const message = move.phase === MovePhase.MOVE_CANCELLING ? move.message : "it was cancelled";
  const cancelled = {
    ...move,
    phase: MovePhase.MOVE_CANCELLING,
    message,
    isCancelled: true,
    spareNodeIds: [],
    budgetWait: undefined,
  };
  tx.put("move", cancelled);
  return cancelled;
};

/**
 * Must run alone. Returns undefined if the volume is on the destination already. Throws TswarmError: not_found, invalid,
 * unavailable, conflict.
 * @param found the volumes of all nodes
 */
export const moveVolume = (
  tx: Tx,
  ctx: WriteContext,
  request: MoveVolumeRequest,
  found: readonly Volume[],
): VolumeMove | undefined => {
  const { name, cancel } = request;
  const [from, to] = [request.from, request.to].map((ref) => (ref === "" ? undefined : resolveNode(tx, ref)));
  const isMeant = ({ volumes, fromNodeId, toNodeId }: VolumeMove): boolean =>
    volumes.includes(name) && fromNodeId === (from?.id ?? fromNodeId) && toNodeId === (to?.id ?? toNodeId);
  const active = movesOf(tx, new Set([name])).filter(isMeant);
  if (cancel) return cancelMove(tx, name, active);
  const same = active.find(({ phase }) => phase !== MovePhase.MOVE_CANCELLING);
  if (same !== undefined) return same;
  const copies = found.filter((volume) => volume.name === name && volume.nodeId === (from?.id ?? volume.nodeId));
  const hasMoved = (move: VolumeMove): boolean =>
    move.phase === MovePhase.MOVE_DONE &&
    isMeant(move) &&
    found.some((volume) => volume.name === name && volume.nodeId === move.toNodeId);
  if (copies.length === 0 && [...tx.all("move")].some(hasMoved)) return undefined;
  const source = sourceOf(tx, name, copies);
  if (source.id === to?.id) {
    const leaving = movesOf(tx, new Set([name])).find((move) => involves(move, source.id));
    if (leaving === undefined) return undefined;
    throw fieldError("conflict", "volume", movingText(tx, leaving), "Wait until that has ended, or use --cancel");
  }
  const own = found.filter((volume) => volume.nodeId === source.id && isMovable(volume));
  const volumes = withCompanions(tx, source.id, name, new Set(own.map((volume) => volume.name)));
  const obstacles: Obstacle[] = [];
  const nodeIds = (to ? [to] : otherNodes(tx, source)).map(({ id }) => id);
  for (const [index, id] of nodeIds.entries()) {
    const route = { volumes, fromNodeId: source.id, toNodeId: id };
    const obstacle = lastingObstacle(tx, route, found);
    if (obstacle === undefined) {
      const spareNodeIds = nodeIds.slice(index + 1).slice(0, MOST_SPARE_NODES);
      const move = VolumeMove.fromPartial({ ...route, spareNodeIds, id: ctx.newId(), phase: MovePhase.MOVE_COPYING });
      tx.put("move", move);
      return move;
    }
    obstacles.push(obstacle);
  }
  const reasons = [...new Set(obstacles.map(({ reason }) => reason))].slice(0, MOST_NAMED).join("; ");
  const reason = `${volumesText({ volumes })} can't be moved: ${reasons || "no other node accepts tasks"}`;
  throw fieldError("conflict", "volume", reason, obstacles[0]?.remedy ?? "Add a node, or make one active");
};
