// Finds containers of this node, and what their descriptions refer to.

import { isDeepStrictEqual } from "node:util";
import { TswarmError, undefinedIfMissing } from "#base/errors.ts";
import { ignoring } from "#client/errors.ts";
import type { Api } from "#engine-api/http/route.ts";
import type { Surroundings } from "#engine-api/translate/container/summary.ts";
import { type ImageConfig, parseImageConfig } from "#engine-api/translate/image/config.ts";
import type { ListContainersResponse } from "#proto/gen/node.ts";
import type { Network, Task } from "#proto/gen/types.ts";
import { containerState } from "#proto/model/container.ts";
import { containerId } from "#proto/model/container-id.ts";
import { isStandalone } from "#proto/model/task.ts";

/** The error that clients of Docker expect for a container that is not on this node. */
export const noSuchContainer = (ref: string): TswarmError => new TswarmError("not_found", `No such container: ${ref}`);

/** The error for a request that needs the process of a container. */
export const notRunning = (task: Task): TswarmError => {
  const state =
    containerState(task) === "restarting" ? "is restarting, wait until the container is running" : "is not running";
  return new TswarmError("conflict", `Container ${containerId(task.id)} ${state}`);
};

/** "web.1.ID" is the name that Docker gives to the task of a service, and "/db" that of a container. */
const taskRef = (ref: string): string => ref.replace(/^\//, "").replace(/^.+\.([0-9a-z]{25})$/, "$1");

const linkTarget = ({ spec }: Task, alias: string): string | undefined =>
  spec?.networks.find(({ links }) => Object.hasOwn(links, alias))?.links[alias];

/** Finds a container by name, id, or the beginning of its id. Throws `not_found`, or `invalid` for an empty name. */
export const findContainer = async (
  { local }: Pick<Api, "local">,
  ref: string,
): Promise<{ readonly task: Task } & Pick<ListContainersResponse, "networks" | "paths" | "healthLog">> => {
  // To the agent, an empty name means all containers.
  if (taskRef(ref) === "") throw new TswarmError("invalid", `invalid name or ID supplied: "${ref}"`);
  try {
    const [parent = "", alias] = taskRef(ref).split("/");
    // "app/db" is the container to which app has the link db.
    const linked = parent && alias ? linkTarget((await findContainer({ local }, parent)).task, alias) : undefined;
    const { tasks, networks, paths, healthLog } = await local.listContainers({ ref: linked || taskRef(ref) });
    return { task: tasks[0]!, networks, paths, healthLog };
  } catch (error) {
    throw error instanceof TswarmError && error.code === "not_found" ? noSuchContainer(ref) : error;
  }
};

const usesUnknownNetwork = (tasks: readonly Task[], known: readonly Network[]): boolean => {
  const ids = new Set(known.map(({ id }) => id));
  return tasks.some(({ spec }) => spec?.networks.some(({ target }) => !ids.has(target)));
};

/** Returns undefined if the node does not have the image for this platform. */
export const readImage = async (
  { local }: Api,
  ref: string,
  platform = "",
): Promise<
  | { readonly digest: string; readonly config: ImageConfig; readonly warning?: string; readonly isReceived?: boolean }
  | undefined
> => {
  try {
    const image = await local.inspectImage({ ref, platform });
    return { ...image, config: parseImageConfig(image.config) };
  } catch (error) {
    if (error instanceof TswarmError && (error.code === "not_found" || error.issues[0]?.field === "platform"))
      return undefined;
    throw error;
  }
};

/** A container may have been created with the beginning of an id, which several images have by now. */
const digestNamed = async (api: Api, name: string): Promise<string | undefined> =>
  (await readImage(api, name).catch(ignoring("invalid")))?.digest;

/** Reads the images, volumes and networks that containers use. `networks`: those that the agent knows. */
export const readSurroundings = async (
  api: Api,
  tasks: readonly Task[],
  networks: readonly Network[],
): Promise<Surroundings> => {
  const containers = tasks.map(({ spec }) => spec!.container!);
  const digests = [...new Set(containers.map(({ imageDigest }) => imageDigest))];
  const mounted = containers.flatMap(({ mounts }) => mounts.filter(({ type, source }) => type === "volume" && source));
  const filters = [{ key: "name", values: [...new Set(mounted.map(({ source }) => source))] }];
  const names = [...new Set(tasks.filter(isStandalone).map(({ spec }) => spec!.container!.image))];
  const [images, namedImages, volumes, all] = await Promise.all([
    // An ended container does not keep its image.
    Promise.all(digests.map(async (digest) => [digest, (await readImage(api, digest))?.config ?? {}] as const)),
    Promise.all(names.map(async (name) => [name, await digestNamed(api, name)] as const)),
    mounted.length > 0 ? api.local.listVolumes({ filters, size: false }) : { volumes: [] },
    // The agent only knows the networks of containers that have not ended.
    usesUnknownNetwork(tasks, networks) ? api.control.listNetworks({ filters: [] }) : { networks },
  ]);
  return {
    images: new Map(images),
    namedImages: new Map(namedImages),
    volumes: new Map(volumes.volumes.map(({ name, mountpoint }) => [name, mountpoint])),
    networks: new Map(all.networks.map((network) => [network.id, network])),
    now: Date.now(),
  };
};

/** Removes a container, also a running one. Does nothing if it does not exist any more. */
export const removeTask = async ({ control }: Pick<Api, "control">, id: string): Promise<void> => {
  await undefinedIfMissing(control.removeContainer({ ref: id, force: true }));
};

/**
 * Waits until this node knows a change of a container, or a later one. The client's next request may depend on it, and goes to the
 * agent.
 * @param changed the container that the managers have returned
 * @param partOf what was changed. The node gets no newer version if that was so before
 */
export const untilKnown = async (
  { local }: Pick<Api, "local">,
  changed: Task,
  partOf: (task: Task) => unknown,
  signal: AbortSignal,
): Promise<void> => {
  for await (const { task } of local.watchContainers({ id: changed.id }, { signal }))
    if (task && (task.meta!.version >= changed.meta!.version || isDeepStrictEqual(partOf(task), partOf(changed))))
      return;
};

/** Waits until this node has removed a container, so that others can use its name, its ports and its volumes. */
export const untilGone = async ({ local }: Pick<Api, "local">, id: string, signal?: AbortSignal): Promise<void> => {
  for await (const _ of local.watchContainers({ id }, { signal }));
};
