// Restores a cluster from a backup or from its datastore, with this node as its only manager.

import { mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { fieldError, TswarmError } from "#base/errors.ts";
import { loadIdentity } from "#base/node/identity-files.ts";
import { hostOf } from "#node-agent/cluster/membership/advertise-address.ts";
import { chooseAddresses, enterCluster } from "#node-agent/cluster/membership/enter-cluster.ts";
import { startFirstManager } from "#node-agent/cluster/membership/first-manager.ts";
import { identityOf } from "#node-agent/cluster/membership/identity.ts";
import type { NodeParts } from "#node-agent/cluster/membership/node-parts.ts";
import { runExclusively } from "#node-agent/cluster/membership/node-store.ts";
import { replaceLog, requireLostQuorum } from "#node-agent/cluster/membership/recover.ts";
import { writeBackup } from "#node-agent/cluster/membership/restore-file.ts";
import { alreadyMember } from "#node-agent/cluster/membership/state/commands.ts";
import type { RestoreImagesRequest, RestorePiece, RestoreResponse, RestoreStart } from "#proto/gen/node.ts";
import type { SavedImage } from "#proto/gen/types.ts";

type Pieces = AsyncIterator<RestorePiece>;
type Restored = Omit<RestoreResponse, "advertiseAddr">;
export type LoadImages = (request: RestoreImagesRequest) => Promise<unknown>;

const restoreAsNewNode = (
  parts: NodeParts,
  start: RestoreStart,
  pieces: Pieces,
  loadImages?: LoadImages,
): Promise<RestoreResponse> =>
  enterCluster(parts, async () => {
    const { paths, store, runRecovery } = parts;
    const { managerDir, identityDir } = paths;
    const { unlockKey, datastore, recoverySecret, repository } = start;
    const addresses = chooseAddresses(parts, start);
    const { advertise } = addresses;
    mkdirSync(managerDir, { recursive: true, mode: 0o700 });
    const backup = join(managerDir, "backup");
    await writeBackup(backup, pieces);
    // Save the addresses first: the recovery writes the identity, which makes this node a member.
    store.update({ addresses: { ...addresses, managers: [advertise] } });
    const { images = [], ...restored } = await runRecovery<Restored & { images?: SavedImage[] }>({
      kind: "restore",
      dataDir: managerDir,
      identityDir,
      advertise,
      backup,
      hostname: parts.config.hostname,
      addr: hostOf(advertise),
      unlockKey,
      datastore,
      recoverySecret,
      repository,
    });
    // Before the manager starts, so that no task fails for lack of its image. The client asks again, and reports what has failed.
    if (repository) await loadImages?.({ repository, images });
    // Without a backup, the datastore has the only copy of the state.
    const created = recoverySecret ? undefined : datastore;
    await startFirstManager(parts, { identity: identityOf(loadIdentity(identityDir)!) }, created);
    return { ...restored, advertiseAddr: advertise };
  });

/** Other managers that can still work would continue as a second cluster. */
const requireNoOtherManager = async (parts: NodeParts, isForced = false): Promise<void> => {
  const { advertise, managers } = parts.store.state().addresses!;
  const others = managers.filter((address) => address !== advertise);
  if (others.length === 0) return;
  await requireLostQuorum(parts).catch((cause) => {
    const remedy = "Demote them with `tsctl node demote`, which keeps their containers. Promote them again afterwards";
    throw fieldError("conflict", "cluster", `it has other managers: ${others.join(", ")}`, remedy, cause);
  });
  if (isForced) return;
  throw fieldError(
    "conflict",
    "cluster",
    `its other managers (${others.join(", ")}) could continue as a second cluster if their quorum or their data in etcd returns`,
    "If that is permanently lost, add --force-new-cluster",
  );
};

/** The node keeps its identity, and therefore its tasks. */
const restoreInPlace = (
  parts: NodeParts,
  { unlockKey, datastore, forceNewCluster }: RestoreStart,
  pieces: Pieces,
): Promise<RestoreResponse> =>
  runExclusively(parts.store, "recovering", async () => {
    const backup = join(parts.paths.managerDir, "backup");
    try {
      await writeBackup(backup, pieces);
      // Before the manager is stopped.
      if (datastore) await parts.runRecovery({ kind: "check", datastore });
      await requireNoOtherManager(parts, forceNewCluster);
      const restored = await replaceLog<Restored>(parts, { kind: "replace", backup, backupKey: unlockKey, datastore });
      return { ...restored, advertiseAddr: parts.store.state().addresses!.advertise };
    } finally {
      rmSync(backup, { force: true });
    }
  });

export const restoreCluster = async (
  parts: NodeParts,
  stream: AsyncIterable<RestorePiece>,
  loadImages?: LoadImages,
): Promise<RestoreResponse> => {
  const pieces = stream[Symbol.asyncIterator]();
  const first = (await pieces.next()).value?.piece;
  if (first?.$case !== "start")
    throw new TswarmError("invalid", "the restore stream must begin with the start message");
  if (first.value.inPlace && first.value.repository)
    throw fieldError("invalid", "repository", "it can't be restored in place", "Use a node that is in no cluster");
  if (first.value.inPlace) return restoreInPlace(parts, first.value, pieces);
  if (parts.store.state().identity?.role === "manager")
    throw alreadyMember(
      "Add --in-place for a backup of this cluster, which keeps the containers. Otherwise leave it with `tsctl cluster leave`",
    );
  return restoreAsNewNode(parts, first.value, pieces, loadImages);
};
