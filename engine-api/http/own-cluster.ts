// Docker's clients expect that a host runs containers without any preparation. tswarm needs a cluster for that, so the first
// request creates a private one, unless the node is in a cluster.

import { TswarmError } from "#base/errors.ts";
import { connectionTo } from "#client/connection.ts";
import { followChanges } from "#client/watch.ts";
import type { Api } from "#engine-api/http/route.ts";
import { type Cluster, ClusterSpec } from "#proto/gen/types.ts";

const NO_SWARM =
  'This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to connect this node to swarm and try again.';

/** Resolves when the default network of a new cluster has its subnet. Then containers can start. */
export const untilReady = async ({ control }: Api): Promise<void> => {
  for await (const _ of followChanges(connectionTo(control, 0), { selectors: [{ table: "network" }] })) {
    const { networks } = await control.listNetworks({ filters: [{ key: "type", values: ["builtin"] }] });
    if (networks.some(({ subnets }) => subnets.length > 0)) return;
  }
};

/** Resolves when the work of `enterDirectly` has succeeded or failed. */
const entered = new WeakMap<Api, Promise<unknown>>();

const createUnlessMember = async (api: Api): Promise<void> => {
  await entered.get(api);
  const { state } = await api.local.info({});
  if (state !== "inactive") return;
  // Whoever can use the socket may control the node, as with Docker.
  const spec = ClusterSpec.fromPartial({ allowPrivileged: true });
  await api.local.init({ private: true, advertiseAddr: "", listenAddr: "", name: "", spec });
  await untilReady(api);
};

const created = new WeakMap<Api, Promise<void>>();

/** Creates a private cluster if the node is in none. */
export const ensureCluster = (api: Api): Promise<void> => {
  const known = created.get(api);
  if (known !== undefined) return known;
  const creation = createUnlessMember(api);
  created.set(api, creation);
  creation.catch(() => created.delete(api));
  return creation;
};

/**
 * Runs `enter`, which creates or joins a swarm, if the node is in no cluster. This saves starting a manager for a private
 * cluster, and stopping it again. Other requests wait meanwhile. Returns undefined if the node has or is getting a cluster.
 */
export const enterDirectly = async <T>(api: Api, enter: () => Promise<T>): Promise<T | undefined> => {
  const isTaken = (): boolean => created.has(api) || entered.has(api);
  if (isTaken()) return undefined;
  const { state } = await api.local.info({});
  if (state !== "inactive" || isTaken()) return undefined;
  const entering = enter().finally(() => entered.delete(api));
  entered.set(api, Promise.allSettled([entering]));
  return entering;
};

/** Must be called after the node may have left its cluster. */
export const forgetCluster = (api: Api): void => {
  created.delete(api);
};

/** The cluster of this node. Throws `forbidden` on workers. */
export const readCluster = async ({ control }: Pick<Api, "control">): Promise<Cluster> =>
  (await control.getCluster({})).view!.cluster!;

/** Whether the node is in a cluster that is not private. */
export const isInSwarm = async ({ control }: Pick<Api, "control">): Promise<boolean> =>
  (await control.getCluster({})).view?.cluster?.private === false;

/** Throws the error that Docker's clients expect from a node that is in no swarm, or is a worker. */
export const requireSwarm = async (api: Pick<Api, "control">): Promise<void> => {
  try {
    if (await isInSwarm(api)) return;
  } catch (error) {
    if (!(error instanceof TswarmError && error.code === "forbidden")) throw error;
    throw new TswarmError("unavailable", `This node is not a swarm manager. ${error.message}`, { cause: error });
  }
  throw new TswarmError("unavailable", NO_SWARM);
};
