// A private cluster has only this node. The Engine API creates it for Docker's clients, who can run containers on a host that
// is in no swarm. When the node creates or joins a cluster for several nodes, the private one must not stand in the way.

import { isDeepStrictEqual } from "node:util";
import type { Client } from "@grpc/grpc-js";
import { fieldError, TswarmError } from "#base/errors.ts";
import { chooseAddresses } from "#node-agent/cluster/membership/enter-cluster.ts";
import { checkedSpec, createCluster } from "#node-agent/cluster/membership/init.ts";
import { joinCluster } from "#node-agent/cluster/membership/join.ts";
import { leaveCluster } from "#node-agent/cluster/membership/leave.ts";
import { type NodeParts, startMember } from "#node-agent/cluster/membership/node-parts.ts";
import { runExclusively } from "#node-agent/cluster/membership/node-store.ts";
import { ControlDefinition } from "#proto/gen/control.ts";
import type { InitRequest, InitResponse, JoinRequest, JoinResponse } from "#proto/gen/node.ts";
import { ClusterSpec } from "#proto/gen/types.ts";
import { advertisesLoopback } from "#proto/model/init-request.ts";
import { createClient, type RpcClient } from "#proto/rpc/client.ts";
import { withDefaultTunnels } from "#specs/network/tunnels.ts";

/** Returns the channel to this node's manager. */
type Connect = () => Promise<Client>;
type Control = RpcClient<ControlDefinition>;

/** After its restart, the manager elects itself within this time. */
const LEADER_MS = 10_000;
const RETRY_MS = 100;

/**
 * Returns a client if this node is the manager of a private cluster. If the manager does not answer, the cluster counts as an
 * ordinary one, which users have to leave themselves.
 */
const privateCluster = async ({ store }: NodeParts, connect: Connect): Promise<Control | undefined> => {
  const { identity, activity } = store.state();
  if (identity?.role !== "manager" || activity) return undefined;
  try {
    const control = createClient(ControlDefinition, await connect());
    const { view } = await control.getCluster({});
    return view?.cluster?.private ? control : undefined;
  } catch {
    return undefined;
  }
};

/** Repeats `ask` while the manager does not lead yet. */
const whenLeading = async <T>({ clock }: NodeParts, ask: () => Promise<T>): Promise<T> => {
  for (const end = clock.monotonic() + LEADER_MS; ;) {
    try {
      return await ask();
    } catch (error) {
      if (!TswarmError.from(error).retryable || clock.monotonic() > end) throw error;
      await new Promise<void>((resolve) => clock.after(RETRY_MS, resolve));
    }
  }
};

/** Makes this node and its manager reachable at the requested addresses. */
const moveTo = async (parts: NodeParts, request: InitRequest): Promise<void> => {
  const { store, manager } = parts;
  const before = store.state().addresses!;
  const chosen = chooseAddresses(parts, request);
  const addresses = { ...before, translated: undefined, ...chosen, managers: [chosen.advertise] };
  if (isDeepStrictEqual(addresses, { translated: undefined, ...before })) return;
  await manager.stop();
  store.update({ addresses });
  await manager.start();
  startMember(parts);
};

const open = async (parts: NodeParts, connect: Connect, request: InitRequest): Promise<InitResponse> => {
  const name = request.name || request.spec?.name || "";
  const spec = checkedSpec(ClusterSpec.fromPartial({ ...request.spec, name }));
  if (!advertisesLoopback(request)) await runExclusively(parts.store, "changing address", () => moveTo(parts, request));
  const { unlockKey } = await whenLeading(parts, async () =>
    createClient(ControlDefinition, await connect()).openCluster({ spec }),
  );
  const tokens = await createClient(ControlDefinition, await connect()).getJoinTokens({
    rotateWorker: false,
    rotateManager: false,
  });
  const { identity, addresses } = parts.store.state();
  return {
    nodeId: identity!.nodeId,
    clusterId: identity!.clusterId,
    joinTokenWorker: tokens.worker,
    joinTokenManager: tokens.manager,
    advertiseAddr: addresses!.advertise,
    unlockKey,
  };
};

/** Creates a cluster, or opens the private one of this node. */
export const initCluster = async (parts: NodeParts, connect: Connect, given: InitRequest): Promise<InitResponse> => {
  if (given.private) return createCluster(parts, given);
  const request = { ...given, spec: withDefaultTunnels(given.spec ?? ClusterSpec.fromPartial({})) };
  const existing = await privateCluster(parts, connect);
  if (existing === undefined) return createCluster(parts, request);
  if (request.datastore === undefined) return open(parts, connect, request);
  await parts.runRecovery({ kind: "check", datastore: request.datastore });
  await leaveEmpty(parts, existing, "Leave out --datastore, then move to etcd with `tsctl cluster restore --in-place`");
  return createCluster(parts, request);
};

/** Leaves a private cluster without containers. Rejects with `conflict` if it has any, because they would be lost. */
const leaveEmpty = async (parts: NodeParts, control: Control, remedy: string): Promise<void> => {
  const { tasks } = await control.listTasks({ filters: [{ key: "is-task", values: ["false"] }] });
  if (tasks.length > 0)
    throw fieldError(
      "conflict",
      "node",
      `it has containers, which the cluster does not know: ${tasks.map(({ name }) => name).join(", ")}`,
      remedy,
    );
  await leaveCluster(parts, true);
};

/** Joins a cluster. The node may have a private one without containers. */
export const enterOther = async (parts: NodeParts, connect: Connect, request: JoinRequest): Promise<JoinResponse> => {
  const existing = await privateCluster(parts, connect);
  if (existing !== undefined)
    await leaveEmpty(parts, existing, "Remove them first, and create them again after the node has joined");
  return joinCluster(parts, request);
};
