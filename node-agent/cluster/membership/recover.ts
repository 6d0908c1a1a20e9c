// Recovers the cluster after its quorum was lost permanently. This manager continues with its own log as the only
// manager.

import type { Client } from "@grpc/grpc-js";
import { requireNoQuorum } from "#node-agent/cluster/membership/lost-quorum.ts";
import type { NodeParts } from "#node-agent/cluster/membership/node-parts.ts";
import { runExclusively } from "#node-agent/cluster/membership/node-store.ts";
import type { RecoverResponse } from "#proto/gen/node.ts";
import { noLogToRecover } from "#proto/model/datastore.ts";
import { openChannel } from "#proto/rpc/client.ts";
import { clientCredentials } from "#proto/rpc/security.ts";

export const requireLostQuorum = async ({ store, manager, paths }: NodeParts): ReturnType<typeof requireNoQuorum> => {
  const { identity, addresses } = store.state();
  const credentials = clientCredentials(identity!);
  const own: Client | undefined = manager.process() && openChannel(`unix:${paths.managerSocket}`);
  const others = addresses!.managers
    .filter((address) => address !== addresses!.advertise)
    .map((address) => openChannel(address, credentials));
  return requireNoQuorum(own, others).finally(() => {
    for (const channel of [own, ...others]) channel?.close();
  });
};

/** Stops the manager, lets the recovery process replace its log, and starts it as the only manager. */
export const replaceLog = async <T>(parts: NodeParts, request: object): Promise<T> => {
  const { store, manager, session, paths, logger } = parts;
  const { addresses, unlockKey } = store.state();
  const { advertise, managers } = addresses!;
  logger.warn("continuing as the only manager", { former: managers });
  await manager.stop();
  try {
    const { managerDir, identityDir } = paths;
    const result = await parts.runRecovery<T>({ ...request, dataDir: managerDir, identityDir, advertise, unlockKey });
    store.update({ addresses: { ...addresses!, managers: [advertise] } });
    return result;
  } finally {
    // The supervisor retries after a failure, and the state contains the reason.
    await manager.start().catch(() => {});
    // The former session may prefer a manager that is no longer part of the cluster.
    session.open();
  }
};

/** Rejects with `conflict` if the other managers still have a quorum. */
export const recoverCluster = (parts: NodeParts): Promise<RecoverResponse> =>
  runExclusively(parts.store, "recovering", async () => {
    // A manager that restarts while etcd is away would lose the state that it has in memory.
    if ((await requireLostQuorum(parts))?.datastore) throw noLogToRecover();
    const recovered = await replaceLog<Omit<RecoverResponse, "nodeId">>(parts, { kind: "recover" });
    return { nodeId: parts.store.state().identity!.nodeId, ...recovered };
  });
