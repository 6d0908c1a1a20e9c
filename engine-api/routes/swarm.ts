import { TswarmError } from "#base/errors.ts";
import { checkJoinedTunnel } from "#client/joined-tunnel.ts";
import { retryConflicts } from "#client/retry.ts";
import { versionOf, withObject } from "#engine-api/http/objects.ts";
import {
  ensureCluster,
  enterDirectly,
  forgetCluster,
  isInSwarm,
  readCluster,
  requireSwarm,
  untilReady,
} from "#engine-api/http/own-cluster.ts";
import { flagOf } from "#engine-api/http/query.ts";
import type { Api, Route } from "#engine-api/http/route.ts";
import { fieldsOf } from "#engine-api/translate/fields.ts";
import { availabilityFromDocker } from "#engine-api/translate/nodes.ts";
import {
  asksForNewCa,
  clusterFromDocker,
  initFromDocker,
  joinFromDocker,
  swarmToDocker,
  taskHistoryFromDocker,
} from "#engine-api/translate/swarm.ts";
import type { InitRequest, InitResponse, JoinRequest, JoinResponse } from "#proto/gen/node.ts";
import { NodeAvailability, NodeRole } from "#proto/gen/types.ts";
import { advertisesLoopback } from "#proto/model/init-request.ts";

const ALREADY_MEMBER =
  'This node is already part of a swarm. Use "docker swarm leave" to leave this swarm and join another one.';
const MANAGER_LEAVES =
  "You are attempting to leave the swarm on a node that is participating as a manager. Removing the last manager erases all " +
  "current state of the swarm. Use `--force` to ignore this message.";

const refuseMember = async (api: Api): Promise<void> => {
  await ensureCluster(api);
  if (await isInSwarm(api)) throw new TswarmError("unavailable", ALREADY_MEMBER);
};

/** Leaves the cluster. The last node keeps its containers, in a cluster of its own. */
const leave = async (api: Api, role: NodeRole): Promise<void> => {
  const isLast = role === NodeRole.MANAGER && (await api.control.listNodes({ filters: [] })).nodes.length === 1;
  if (isLast) await api.control.closeCluster({});
  else await api.local.leave({ force: true });
  forgetCluster(api);
};

/**
 * Answers `docker swarm init --force-new-cluster`: the manager continues as the only one, with the state and the settings of its
 * swarm. Returns false if the node is no manager of a swarm. Throws `conflict` if other managers still have a quorum.
 */
const continueAlone = async (api: Api): Promise<boolean> => {
  const { control, local } = api;
  if ((await local.info({})).role !== NodeRole.MANAGER) return false;
  try {
    await local.recover({});
  } catch (error) {
    if (TswarmError.from(error).issues[0]?.field !== "quorum") throw error;
    const { cluster, members } = (await control.getCluster({})).view!;
    if (members.length > 1) throw error;
    return !cluster!.private;
  }
  return true;
};

/** Returns undefined if the swarm must be made from a private cluster. */
const createDirectly = async (api: Api, request: InitRequest): Promise<InitResponse | undefined> => {
  if (advertisesLoopback(request)) return undefined;
  return enterDirectly(api, async () => {
    // As in a private cluster.
    const spec = { ...request.spec!, allowPrivileged: true };
    const response = await api.local.init({ ...request, spec });
    await untilReady(api);
    return response;
  });
};

const openPrivateCluster = async (api: Api, request: InitRequest): Promise<InitResponse> => {
  await refuseMember(api);
  // Docker's API can't express this setting, and privileged containers must continue to work.
  const { allowPrivileged } = (await readCluster(api)).spec!;
  return api.local.init({ ...request, spec: { ...request.spec!, allowPrivileged } });
};

/** Replaces the private cluster. A node that fails to join may have left it already. */
const joinInstead = async (api: Api, request: JoinRequest): Promise<JoinResponse> => {
  await refuseMember(api);
  return api.local.join(request).finally(() => forgetCluster(api));
};

/** Creates a swarm, and returns the id of its node. */
const init = async (api: Api, body: Record<string, unknown>): Promise<string> => {
  const { control, local } = api;
  const fields = fieldsOf(body);
  const request = initFromDocker(body);
  const availability = availabilityFromDocker(fields);
  if (fields.flag("ForceNewCluster") && (await continueAlone(api))) return (await local.info({})).nodeId;
  const { nodeId } = (await createDirectly(api, request)) ?? (await openPrivateCluster(api, request));
  // In the request above, 0 means the default.
  if (taskHistoryFromDocker(fields.object("Spec")) === 0)
    await retryConflicts(async () => {
      const { meta, spec } = await readCluster(api);
      await control.updateCluster({ version: meta!.version, spec: { ...spec!, taskHistory: 0 } });
    });
  if (availability > NodeAvailability.ACTIVE)
    await retryConflicts(async () => {
      const { meta, spec } = (await control.getNode({ ref: nodeId })).node!.node!;
      await control.updateNode({ id: nodeId, version: meta!.version, spec: { ...spec!, availability } });
    });
  return nodeId;
};

export const swarmRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/swarm",
    isPrivileged: true,
    async handle(_call, api) {
      await requireSwarm(api);
      const tokens = await api.control.getJoinTokens({ rotateWorker: false, rotateManager: false });
      return { body: swarmToDocker(await readCluster(api), tokens) };
    },
  },
  {
    method: "POST",
    path: "/swarm/init",
    isWithoutCluster: true,
    handle: async ({ body }, api) => ({ body: await init(api, await body()) }),
  },
  {
    method: "POST",
    path: "/swarm/join",
    isWithoutCluster: true,
    async handle({ body }, api) {
      const request = joinFromDocker(await body());
      const joined = (await enterDirectly(api, () => api.local.join(request))) ?? (await joinInstead(api, request));
      checkJoinedTunnel(joined);
      return { status: 200 };
    },
  },
  {
    method: "POST",
    path: "/swarm/leave",
    async handle({ query }, api) {
      const { role } = await api.local.info({});
      if (role === NodeRole.MANAGER) {
        if (!(await isInSwarm(api))) throw new TswarmError("unavailable", "This node is not part of a swarm");
        if (!flagOf(query, "force")) throw new TswarmError("unavailable", MANAGER_LEAVES);
      }
      await leave(api, role);
      return { status: 200 };
    },
  },
  {
    method: "POST",
    path: "/swarm/update",
    async handle({ query, body }, api) {
      await requireSwarm(api);
      const { spec } = await readCluster(api);
      const request = { version: versionOf("swarm", query), spec: clusterFromDocker(await body(), spec) };
      await withObject("swarm", "", () => api.control.updateCluster(request));
      if (asksForNewCa(spec!, request.spec)) await api.control.getCa({ rotate: true });
      const [rotateWorker, rotateManager] = [flagOf(query, "rotateWorkerToken"), flagOf(query, "rotateManagerToken")];
      if (rotateWorker || rotateManager) await api.control.getJoinTokens({ rotateWorker, rotateManager });
      if (flagOf(query, "rotateManagerUnlockKey")) await api.control.getUnlockKey({ rotate: true });
      return { status: 200 };
    },
  },
  {
    method: "GET",
    path: "/swarm/unlockkey",
    isPrivileged: true,
    async handle(_call, api) {
      await requireSwarm(api);
      return { body: { UnlockKey: (await api.control.getUnlockKey({ rotate: false })).unlockKey } };
    },
  },
  {
    method: "POST",
    path: "/swarm/unlock",
    isWithoutCluster: true,
    async handle({ body }, { local }) {
      await local.unlock({ unlockKey: fieldsOf(await body()).text("UnlockKey") });
      return { status: 200 };
    },
  },
];
