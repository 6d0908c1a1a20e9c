// The tasks that a move concerns, and whether they can follow their volumes.

import { shellWord } from "#base/text/shell-word.ts";
import { runsOnce } from "#control-plane/orchestrator/slot.ts";
import { isActive } from "#control-plane/scheduler/filters.ts";
import { followedVolumes, volumesAround, volumesNear } from "#control-plane/scheduler/followed-data.ts";
import { lacksServer, servedMounts } from "#control-plane/scheduler/host-paths.ts";
import { createRoom } from "#control-plane/scheduler/replacement.ts";
import { nodeGroupOf } from "#control-plane/scheduler/same-node.ts";
import { dataFor, neededVolumes, needsData, nodesWithData } from "#control-plane/scheduler/volumes.ts";
import { hasVolume } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { awaitsUpdate } from "#control-plane/volumes/hold.ts";
import type { Node, Service, Task, VolumeMove } from "#proto/gen/types.ts";
import { isAutoRemoved } from "#proto/model/container.ts";
import { keepersOf } from "#proto/model/container-volumes.ts";
import { isInside, volumesOn } from "#proto/model/data.ts";
import { bindVolumesOf, writesTo } from "#proto/model/nested-paths.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeName, nodeNameOr, objectName } from "#proto/model/object-names.ts";
import { isGlobal, isJob } from "#proto/model/service.ts";
import { hasEnded, isAssigned, isLive, isStandalone } from "#proto/model/task.ts";
import { matchesConstraints, matchesPlacement } from "#specs/constraint.ts";

export type Route = Pick<VolumeMove, "volumes" | "fromNodeId" | "toNodeId">;

/** The tasks and containers that may write to the volumes on the source. */
export const usersOf = (tx: ReadTx, { volumes, fromNodeId }: Omit<Route, "toNodeId">): Task[] =>
  tx
    .tasksOfNode(fromNodeId)
    .filter((task) => !hasEnded(task) && volumesOn(task).some((name) => volumes.includes(name)));

const followedBy = (tx: ReadTx, { serviceId, spec }: Task): string[] => followedVolumes(tx, serviceId, spec);

/** The tasks of services that should run with the volumes on the source: their users, and those that follow them. */
export const tenantsOn = (tx: ReadTx, { volumes, fromNodeId }: Omit<Route, "toNodeId">): Task[] =>
  tx
    .tasksOfNode(fromNodeId)
    .filter((task) => !hasEnded(task) && !isStandalone(task))
    .filter((task) => [...volumesOn(task), ...followedBy(tx, task)].some((name) => volumes.includes(name)));

/** The tasks that wait for a node, for example a drained one, because their data is there. */
const waitingFor = (tx: ReadTx, nodeId: string): Task[] => {
  const waiting = tx.unplacedTasks().filter((task) => isLive(task) && !isStandalone(task) && needsData(tx, task));
  const nodes = waiting.length === 0 ? [] : [...tx.all("node")].map((node) => ({ node }));
  return waiting.filter((task) => nodesWithData(tx, task, nodes)?.nodes.some(({ node }) => node.id === nodeId));
};

/** The tasks of services that should run with the volumes after the move. */
export const followersOf = (tx: ReadTx, route: Route): Task[] => [
  ...tenantsOn(tx, route).filter(isLive),
  ...waitingFor(tx, route.fromNodeId).filter((task) =>
    neededVolumes(tx, task).some((name) => route.volumes.includes(name)),
  ),
];

/** Those of the followers that can only start after the move. */
export const strandedOf = (tx: ReadTx, { fromNodeId }: Route, followers: readonly Task[]): Task[] => {
  const source = tx.get("node", fromNodeId);
  return source === undefined || isActive(source) ? [] : followers.filter((task) => !isAssigned(task));
};

/**
 * The volume, and those that must be on the same node because of a task or a service, also by way of others.
 * @param present the volumes whose files are on the node
 */
export const withCompanions = (
  tx: ReadTx,
  nodeId: string,
  name: string,
  present: Pick<ReadonlySet<string>, "has">,
): string[] => {
  const sets = [
    ...[...tx.all("service")].filter(({ pendingDelete }) => !pendingDelete).map((service) => volumesNear(tx, service)),
    ...tx
      .tasksOfNode(nodeId)
      .filter(isLive)
      .map((task) => [...volumesOn(task), ...followedBy(tx, task)]),
    ...waitingFor(tx, nodeId).map((task) => neededVolumes(tx, task)),
  ];
  const names = new Set([name]);
  // The loop also visits the names that it adds.
  for (const known of names)
    for (const other of sets.filter((set) => set.includes(known)).flat()) if (present.has(other)) names.add(other);
  return [...names].sort();
};

/** Without a `remedy`, it ends by itself. */
export type Obstacle = { readonly reason: string; readonly remedy?: string };

const containerObstacle = (tx: ReadTx, { volumes, fromNodeId }: Route): Obstacle | undefined => {
  const keepers = volumes.flatMap((name) => keepersOf(name, tx.tasksOfNode(fromNodeId)));
  const kept = keepers.find((task) => !isAutoRemoved(task));
  if (kept !== undefined)
    return {
      reason: `container ${kept.name} has the volume, and containers don't move`,
      remedy: `Remove it: tsctl rm ${hasEnded(kept) ? "" : "--force "}${kept.name}`,
    };
  return keepers[0] && { reason: `container ${keepers[0].name} still uses the volume` };
};

/** A task that is no user of the volume, and can write to its files on this node by way of another path. */
export const writerObstacle = (tx: ReadTx, volume: string, nodeId: string): Obstacle | undefined => {
  const isStranger = (task: Task): boolean =>
    !hasEnded(task) && writesTo(task, volume) && !volumesOn(task).includes(volume);
  const task = tx.tasksOfNode(nodeId).find(isStranger);
  if (task === undefined) return undefined;
  const reason = `${task.name} can write to the files of ${volume} by its bind mount`;
  if (!isLive(task) || isAutoRemoved(task) || task.serviceTraits?.isJob) return { reason };
  if (isStandalone(task)) return { reason, remedy: `Stop it first: tsctl stop ${task.name}` };
  const { serviceId, serviceName } = task;
  const command = isGlobal(tx.get("service", serviceId)?.spec)
    ? `update --constraint-add 'node.id!=${nodeId}' ${serviceName}`
    : `scale ${serviceName}=0`;
  return { reason, remedy: `Stop it first: tsctl service ${command}` };
};

/** Two volumes with files in common can't move together. The one that stayed would tie its service to the original. */
const nestingObstacle = (tx: ReadTx, volume: string, nodeId: string): Obstacle | undefined => {
  const own = tx
    .servicesAtPath(volume)
    .flatMap(bindVolumesOf)
    .find(({ source }) => source === volume);
  const other =
    own && volumesAround(tx, own.hostPath).find(({ source }) => source !== volume && hasVolume(tx, nodeId, source));
  if (own === undefined || other === undefined) return undefined;
  const [inner, outer] = isInside(own.hostPath, other.hostPath) ? [own, other] : [other, own];
  const stops = tx.servicesAtPath(inner.source).map((service) => `${objectName(service)}=0`);
  const remove = `tsctl volume rm --force --node ${nodeNameOr(tx.get("node", nodeId), nodeId)} ${inner.source}`;
  return {
    reason: `${inner.source} is a part of ${outer.source}`,
    remedy: `Run tsctl service scale ${stops.join(" ")}, and ${remove}, which deletes no files. Then move ${outer.source}, and scale up again`,
  };
};

/** The service must allow both nodes: while its constraints exclude the source, its task there keeps the former ones. */
const constraintRemedy = (service: Service, nodes: readonly Node[]): string => {
  const flags = (service.spec?.task?.placement?.constraints ?? [])
    .filter((text) => nodes.some((node) => !matchesConstraints(node, [text])))
    .map((text) => `--constraint-rm ${shellWord(text)}`);
  if (flags.length === 0) return "Choose another node";
  const command = `tsctl service update ${flags.join(" ")} ${objectName(service)}`;
  return `Choose another node, or allow both nodes during the move, which restarts nothing: ${command}`;
};

const taskObstacles = (tx: ReadTx, route: Route): Obstacle[] => {
  const followers = followersOf(tx, route);
  const to = tx.get("node", route.toNodeId)!;
  const stranded = strandedOf(tx, route, followers);
  const room = createRoom(tx);
  return followers.flatMap((task): Obstacle | [] => {
    const { name, serviceName } = task;
    const service = tx.get("service", task.serviceId);
    if (service === undefined) return [];
    if (isGlobal(service.spec))
      return {
        reason: `${serviceName} is a global service, whose tasks stay on their nodes`,
        remedy: "Copy the files with tsctl volume clone",
      };
    if (task.nodeId !== "" && isJob(service.spec)) return { reason: `the job ${name} still uses the volume` };
    if (task.nodeId !== "" && runsOnce(task.spec))
      return {
        reason: `the restart condition of ${name} allows no other task`,
        remedy: `Scale ${serviceName} to 0 first`,
      };
    if (!matchesPlacement(to, task.spec?.placement))
      return {
        reason: `${nodeName(to)} does not satisfy the constraints of ${name}`,
        remedy: constraintRemedy(service, [tx.get("node", route.fromNodeId)!, to]),
      };
    const bare = servedMounts(tx, task, dataFor(tx, task)).find(
      (mount) => !route.volumes.includes(mount.source) && lacksServer(tx, to, mount),
    );
    if (bare !== undefined)
      return {
        reason: `${nodeName(to)} has no network filesystem at ${bare.hostPath || bare.source}`,
        remedy: "Mount it there, or choose another node",
      };
    // The room is only known after the update.
    if (task.nodeId !== "" && awaitsUpdate(service, stranded)) return [];
    const group = nodeGroupOf(tx, service.id);
    const stays = ({ id }: { readonly id: string }): boolean =>
      tx
        .tasksOfService(id)
        .some((other) => isLive(other) && other.nodeId === route.fromNodeId && !followers.includes(other));
    if (group?.others.some(stays))
      return {
        reason: `the services of network ${group.networks} must share a node`,
        remedy: "Scale the other ones to 0 first",
      };
    const found = room.take(service, task, { keepsSpec: true, to: to.id });
    if (found === undefined) return [];
    return { reason: found.reason(), ...(found.kind !== "passing" && { remedy: "Choose another node" }) };
  });
};

/** Why the tasks can't be stopped and started on the destination now. Lasting obstacles come first. */
export const obstacleOf = (tx: ReadTx, route: Route): Obstacle | undefined => {
  const away = [route.fromNodeId, route.toNodeId].find((id) => !isReady(tx.get("node", id)));
  if (away !== undefined) return { reason: `${nodeNameOr(tx.get("node", away), away)} is not ready` };
  const to = tx.get("node", route.toNodeId)!;
  if (!isActive(to))
    return { reason: `${nodeName(to)} is paused or drained`, remedy: "Choose another node, or make it active" };
  const { volumes, fromNodeId } = route;
  const nested = volumes.flatMap(
    (name) => nestingObstacle(tx, name, fromNodeId) ?? writerObstacle(tx, name, fromNodeId) ?? [],
  );
  const all = [containerObstacle(tx, route) ?? [], nested, taskObstacles(tx, route)].flat();
  return all.find(({ remedy }) => remedy !== undefined) ?? all[0];
};
