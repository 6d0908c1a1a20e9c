// The node of a command that names volumes. It goes where they are, so that it makes no second, empty volume of a name.

import { fieldError, type TswarmError } from "#base/errors.ts";
import { listNodes } from "#control-plane/operations/nodes/ca-rotation.ts";
import { resolveNode } from "#control-plane/operations/references.ts";
import { volumeKey, volumesBy } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type CreateVolumeRequest, NodeChoice, type RunContainerRequest } from "#proto/gen/control.ts";
import { Mount, type Node, NodeAvailability, type VolumeLoss } from "#proto/gen/types.ts";
import { namedVolumes } from "#proto/model/container-volumes.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";

const COMPOSE_PROJECT_LABEL = "com.docker.compose.project";

/** The nodes that have a volume of this name. `loss`: a replica waits for the restore of another one. */
type Place = { readonly name: string; readonly nodes: readonly Node[]; readonly loss: VolumeLoss | undefined };

const placeOf = (tx: ReadTx, name: string): Place => ({
  name,
  nodes: volumesBy(tx, volumeKey.name(name)).map(({ nodeId }) => tx.get("node", nodeId)!),
  loss: Iterator.from(tx.all("loss")).find(({ volume, holdsTasks }) => volume === name && holdsTasks),
});

const isOn = ({ nodes }: Place, node: Node | undefined): boolean => nodes.some(({ id }) => id === node?.id);

const placeText = ({ name, nodes }: Place): string => `${name} is on ${listNodes(nodes)}`;

const conflict = (reason: string, remedy: string): TswarmError => fieldError("conflict", "volume", reason, remedy);

/** The only node that has all these volumes. Undefined if there are none. */
const commonNode = (places: readonly Place[]): Node | undefined => {
  if (places.length === 0) return undefined;
  for (const place of places)
    if (place.loss)
      throw conflict(`${placeText(place)}, and another one was lost with ${place.loss.node}`, "Choose with --node");
  const nodes = places[0]!.nodes.filter((node) => places.every((place) => isOn(place, node)));
  if (nodes.length === 1) return nodes[0];
  if (nodes.length === 0)
    throw conflict(places.map(placeText).join(", but "), "Bring them together: tsctl volume move VOLUME --to NODE");
  throw conflict(`${places[0]!.name} is on several nodes: ${listNodes(nodes)}`, "Choose one with --node");
};

/** For a command that can't go to another node. Workers may not learn the names of the others. */
const refuseElsewhere = (places: readonly Place[], node: Node, byWorker: boolean): void => {
  const away = places.find((place) => !isOn(place, node));
  if (away === undefined) return;
  const here = nodeName(node);
  throw conflict(
    `${byWorker ? `${away.name} is on another node` : placeText(away)}, and would be empty on ${here}`,
    `Run the command there. For a second volume of this name, run on a manager: tsctl volume create --node ${here} ${away.name}`,
  );
};

/** For a container that would follow a volume to another node. */
const checkDeparture = (place: Place, target: Node, mounts: readonly Mount[]): void => {
  const there = nodeName(target);
  if (!isReady(target)) throw conflict(`${place.name} is on ${there}, which is not ready`, "Wait until it is back");
  if ((target.spec?.availability ?? NodeAvailability.ACTIVE) > NodeAvailability.ACTIVE)
    throw conflict(
      `${place.name} is on ${there}, which accepts no new tasks`,
      `Move the volume, or run: tsctl node update --availability active ${there}`,
    );
  // Such as the folder with the archive in `-v data:/data -v $PWD:/backup`.
  const bind = mounts.find(({ type }) => type === "bind");
  if (bind !== undefined)
    throw conflict(
      `${place.name} is on ${there}, where ${bind.source} may have other files`,
      `To use that path of ${there}, add --node ${there}. For archives, use tsctl volume backup and restore`,
    );
};

/**
 * Returns the node for a new container, as a reference. Throws `conflict` if the user has not chosen it, and it is not clear which
 * volumes are meant, or the container can't get them.
 */
export const nodeForContainer = (tx: ReadTx, request: RunContainerRequest, byWorker: boolean): string => {
  if (!request.nodeChoice) return request.node;
  const mounts = request.spec?.container?.mounts ?? [];
  const all = namedVolumes(mounts).map((name) => placeOf(tx, name));
  const places = all.filter(({ nodes }) => nodes.length > 0);
  for (const { name, nodes, loss } of all)
    if (loss && nodes.length === 0)
      throw conflict(
        `${name} was lost with ${loss.node}`,
        `Restore it with tsctl volume restore, or give it up: tsctl volume accept-loss ${name}`,
      );
  const given = request.node === "" ? undefined : resolveNode(tx, request.node);
  if (given !== undefined && (byWorker || request.nodeChoice === NodeChoice.NODE_IMPLIED)) {
    refuseElsewhere(places, given, byWorker);
    return request.node;
  }
  const target = commonNode(places);
  if (target !== undefined && target.id !== given?.id) checkDeparture(places[0]!, target, mounts);
  return target?.id ?? request.node;
};

/** Each node may run a Compose project of the same name, with volumes of its own. */
const isOfOwnProject = (tx: ReadTx, { name, labels }: CreateVolumeRequest): boolean =>
  Object.hasOwn(labels, COMPOSE_PROJECT_LABEL) &&
  volumesBy(tx, volumeKey.name(name)).every(({ stack, owners }) => stack === "" && owners.length === 0);

/** The same for a volume that is created unless it exists, which is also the first step to fill it from an archive. */
export const nodeForVolume = (tx: ReadTx, request: CreateVolumeRequest, byWorker: boolean): string => {
  const { name, node, nodeChoice, driverOpts } = request;
  const mount = Mount.fromPartial({ type: "volume", source: name, driverOpts });
  if (!nodeChoice || namedVolumes([mount]).length === 0) return node;
  const place = placeOf(tx, name);
  if (place.nodes.length === 0 || isOfOwnProject(tx, request)) return node;
  if (byWorker || nodeChoice === NodeChoice.NODE_IMPLIED) {
    refuseElsewhere([place], resolveNode(tx, node), byWorker);
    return node;
  }
  return commonNode([place])!.id;
};
