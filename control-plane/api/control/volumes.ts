// `tsctl volume`: the manager asks the nodes, because its records lack options, labels and sizes.

import { fieldError, firstOf, TswarmError } from "#base/errors.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import { resolveNode } from "#control-plane/operations/references.ts";
import { servicesNaming } from "#control-plane/operations/volumes/volume-users.ts";
import { volumesOfNode } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { refuseIfMoving } from "#control-plane/volumes/move/begin.ts";
import { withCompanions } from "#control-plane/volumes/users.ts";
import {
  type CreateVolumeRequest,
  type CreateVolumeResponse,
  type ListVolumesRequest,
  type ListVolumesResponse,
  type RemoveVolumeRequest,
  type RemoveVolumeResponse,
  Volume,
} from "#proto/gen/control.ts";
import type { AgentVolumesRequest, StreamRequest } from "#proto/gen/dispatcher.ts";
import type { Node, Task } from "#proto/gen/types.ts";
import { keepersOf } from "#proto/model/container-volumes.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { isGlobal } from "#proto/model/service.ts";
import { isStandalone } from "#proto/model/task.ts";
import { unknownOutcome } from "#proto/rpc/lost-connection.ts";
import { checkVolume } from "#specs/container/volume-options.ts";
import { selectVolumes } from "#specs/filters.ts";

type Asking = Pick<Broker, "ask">;

/**
 * Sends the request to the node, and returns the volumes in its answer. Throws `unavailable` if the node does not
 * answer, and a retryable error if this manager no longer leads. Both are `unknown_outcome` after a change was sent.
 */
export const askVolumes = async (
  broker: Asking,
  node: Node,
  request: AgentVolumesRequest["request"],
): Promise<Volume[]> => {
  const controller = new AbortController();
  let lost = "";
  const onLost = ({ message }: TswarmError): void => {
    lost = message;
    controller.abort();
  };
  let mayHaveChanged = false;
  const send = (): NonNullable<StreamRequest["request"]> => {
    // The broker asks again when the node has a new session.
    if (mayHaveChanged) throw new TswarmError("unavailable", `node ${nodeName(node)} has not answered`);
    mayHaveChanged = request?.$case !== "list";
    return { $case: "volumes", value: { request } };
  };
  try {
    for await (const { frame } of broker.ask(node.id, send, onLost, controller.signal))
      if (frame?.$case === "volumes")
        return frame.value.volumes.map((volume) => ({ ...volume, nodeId: node.id, hostname: nodeName(node) }));
  } catch (error) {
    throw mayHaveChanged && error instanceof TswarmError && error.retryable ? unknownOutcome(error) : error;
  }
  if (mayHaveChanged) throw unknownOutcome(new TswarmError("unavailable", lost));
  throw new TswarmError("unavailable", lost, { retryable: false });
};

/** A volume, or only its name if its node did not answer. */
type Found = { readonly volume: Volume; readonly error?: TswarmError };

/** Why only the name of a volume is known. */
const problemOf = ({ volume, error }: Found): string | undefined =>
  error?.message ?? (volume.error && `${volume.hostname}: ${volume.error}`);

/** Selects the volumes whose names contain one of these. */
export const named = (names: readonly string[]): ListVolumesRequest => ({
  filters: [{ key: "name", values: [...names] }],
  size: false,
});

/** The nodes use the filters only to read less, so the result has other volumes too. */
const findVolumes = async (state: ReadTx, broker: Asking, request: ListVolumesRequest): Promise<Found[]> => {
  const findOn = async (node: Node): Promise<Found[]> => {
    try {
      const volumes = await askVolumes(broker, node, { $case: "list", value: request });
      return volumes.map((volume) => ({ volume }));
    } catch (thrown) {
      const error = TswarmError.from(thrown);
      if (error.retryable) throw error;
      const place = { nodeId: node.id, hostname: nodeName(node) };
      return volumesOfNode(state, node).map(({ name }) => ({ volume: Volume.fromPartial({ name, ...place }), error }));
    }
  };
  return (await Promise.all([...state.all("node")].map(findOn))).flat();
};

const noVolume = (name: string): TswarmError =>
  fieldError("not_found", "volume", `there is no volume ${name}`, "See `tsctl volume ls`");

export const listVolumes = async (
  state: ReadTx,
  broker: Asking,
  { filters, size }: ListVolumesRequest,
): Promise<ListVolumesResponse> => {
  const found = await findVolumes(state, broker, { filters, size });
  const warnings = new Set(found.flatMap((one) => problemOf(one) ?? []));
  const saved = new Map([...state.all("backup")].map(({ nodeId, volume, last }) => [`${nodeId}/${volume}`, last]));
  const servicesOf = servicesNaming(state);
  const volumes = found.map(({ volume }) => {
    const lastBackup = saved.get(`${volume.nodeId}/${volume.name}`);
    return { ...volume, services: servicesOf(volume.name), ...(lastBackup && { lastBackup }) };
  });
  return { volumes: selectVolumes(volumes, filters), warnings: [...warnings] };
};

export const createVolume = async (
  state: ReadTx,
  broker: Asking,
  request: CreateVolumeRequest,
): Promise<CreateVolumeResponse> => {
  checkVolume(request);
  const [volume] = await askVolumes(broker, resolveNode(state, request.node), { $case: "create", value: request });
  return { volume };
};

/**
 * Returns the node with the volume. Throws
 * `not_found`, or `conflict` if several nodes have a volume with this name.
 */
export const nodeOfVolume = async (state: ReadTx, broker: Asking, name: string): Promise<string> => {
  const found = (await findVolumes(state, broker, named([name]))).filter(({ volume }) => volume.name === name);
  if (found.length === 1) return found[0]!.volume.nodeId;
  if (found.length === 0) throw noVolume(name);
  const nodes = found.map(({ volume }) => volume.hostname).join(", ");
  throw fieldError("conflict", "volume", `${name} is on several nodes: ${nodes}`, "Choose one with --node");
};

/** The task of a service can't be removed by itself, because the service would replace it. */
const howToEnd = (state: ReadTx, users: readonly Task[]): string => {
  const commands = users.flatMap((task) => {
    if (isStandalone(task)) return `tsctl rm --force ${task.name}`;
    const service = state.get("service", task.serviceId);
    if (service === undefined || service.pendingDelete) return [];
    return isGlobal(service.spec)
      ? `tsctl service rm ${task.serviceName}`
      : `tsctl service scale ${task.serviceName}=0`;
  });
  const shown = firstOf([...new Set(commands)], "more");
  return shown.length === 0 ? "Remove the tasks first" : `Remove the tasks first: ${shown.join("; ")}`;
};

/** Removes the volume from one node, or from all that have it. Removes nothing if a task uses it, or a service names it. */
export const removeVolume = async (
  state: ReadTx,
  broker: Asking,
  { name, node, force }: RemoveVolumeRequest,
): Promise<RemoveVolumeResponse> => {
  const chosen = node === "" ? undefined : resolveNode(state, node).id;
  const found = (await findVolumes(state, broker, named([name]))).filter(
    ({ volume }) => volume.name === name && (chosen === undefined || volume.nodeId === chosen),
  );
  const lost = found.find(({ error }) => error !== undefined)?.error;
  if (lost !== undefined) throw lost;
  if (found.length === 0) throw noVolume(name);
  for (const { volume } of found) refuseIfMoving(state, name, volume.nodeId);
  const usersOf = ({ tasks, nodeId }: Volume): readonly string[] =>
    tasks.length > 0 ? tasks : keepersOf(name, state.tasksOfNode(nodeId)).map((task) => task.name);
  const users = found.flatMap(({ volume }) => usersOf(volume));
  if (users.length > 0) {
    const tasks = found.flatMap(({ volume }) => {
      const names = new Set(usersOf(volume));
      return state.tasksOfNode(volume.nodeId).filter((task) => names.has(task.name));
    });
    throw fieldError("conflict", "volume", `${name} is in use by ${users.join(", ")}`, howToEnd(state, tasks));
  }
  const services = force ? [] : servicesNaming(state)(name);
  if (services.length > 0) {
    const remedy = `Remove the service first. To delete its data now: tsctl volume rm --force ${node && `--node ${node} `}${name}`;
    throw fieldError("conflict", "volume", `${name} is in use by service ${services.join(", ")}`, remedy);
  }
  const request: AgentVolumesRequest["request"] = { $case: "remove", value: { name, node: "" } };
  await Promise.all(found.map(({ volume }) => askVolumes(broker, state.get("node", volume.nodeId)!, request)));
  return {};
};

/** The copies of a volume, and of all that may have to move with it. */
export const volumesForMove = async (state: ReadTx, broker: Asking, name: string): Promise<Volume[]> => {
  const { volumes } = await listVolumes(state, broker, named([name]));
  const names = new Set(volumes.flatMap(({ nodeId }) => withCompanions(state, nodeId, name, { has: () => true })));
  return names.size <= 1 ? volumes : (await listVolumes(state, broker, named([...names]))).volumes;
};
