// Creates a cluster with a single manager from a backup, or from its datastore. It keeps the cluster id, CA, tokens,
// networks, services and addresses.

import { createReadStream } from "node:fs";
import { join } from "node:path";
import { fieldError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import type { NodeIdentity } from "#base/node/identity-files.ts";
import { caNames, readCertificate } from "#base/node/pki.ts";
import { createKeyAndRequest } from "#base/node/x509.ts";
import {
  createInDatastore,
  markAsMoved,
  readDatastore,
  type Source,
} from "#control-plane/manager/recovery/datastore.ts";
import { finishFolderSwap, installFolder, unfinishedFolder } from "#control-plane/manager/recovery/folder-swap.ts";
import { applyWithoutLog, becomeOnlyManager, INDEX_GAP } from "#control-plane/manager/recovery/only-manager.ts";
import { folderTimestamp, RAFT_ID_GAP } from "#control-plane/manager/recovery/recover.ts";
import { type FetchedState, fetchState } from "#control-plane/manager/recovery/repository.ts";
import { issueNodeCertificate, trustedRoots } from "#control-plane/nodes/identity/issuing-ca.ts";
import { registerNode } from "#control-plane/operations/index.ts";
import { dropFaults } from "#control-plane/operations/networks/faults.ts";
import { migrate } from "#control-plane/state/migrations/migrate.ts";
import { STEPS } from "#control-plane/state/migrations/steps.ts";
import { isUpgrading } from "#control-plane/state/node-versions.ts";
import type { Tx, WriteContext } from "#control-plane/state/types.ts";
import { type StateContents, stateContents, stateOf } from "#control-plane/store/backup-file/contents.ts";
import { type Backup, decodeBackup, openBackup } from "#control-plane/store/backup-file/format.ts";
import { hasMemberFile, readMemberFile } from "#control-plane/store/log/etcd/member-file.ts";
import { createMemberFromSnapshot } from "#control-plane/store/log/raft/fresh-member.ts";
import type { DataKeys } from "#control-plane/store/log/raft/keys.ts";
import { nodeDisk } from "#control-plane/store/log/raft/node-disk.ts";
import type { Datastore } from "#proto/gen/datastore.ts";
import type { RestoreRepository } from "#proto/gen/node.ts";
import { NodeRole, type SavedImage } from "#proto/gen/types.ts";
import { recoverySecretOf } from "#proto/model/datastore.ts";

export type RestoreOptions = {
  /** Path of the backup. */
  readonly backup: string;
  /** The key that seals the backup; empty if it is not sealed. */
  readonly unlockKey: string;
  /** Receives the state. Absent for the embedded log. */
  readonly datastore?: Datastore | undefined;
  /** Opens the state that the datastore has, which is then restored instead of the backup. */
  readonly recoverySecret?: string | undefined;
  /** Has the backup, and those of the volumes. */
  readonly repository?: RestoreRepository | undefined;
  readonly dataDir: string;
  readonly nodeId: string;
  readonly hostname: string;
  /** The address of this host. */
  readonly addr: string;
  /** The address (host:port) of its manager. */
  readonly advertise: string;
  /** Creates the data keys for a new log folder, wrapped with the key of `identity`. */
  readonly keysOf: (dir: string, identity: NodeIdentity) => DataKeys;
  readonly context: WriteContext;
  readonly logger: Logger;
};

export type Restored = {
  readonly identity: NodeIdentity;
  readonly contents: StateContents;
  readonly images: SavedImage[];
};

/**
 * Registers this node as the only manager. Deletes nodes with the same address, because they are former nodes of this
 * host.
 */
const registerManager = (tx: Tx, context: WriteContext, { nodeId, hostname, addr }: RestoreOptions): void => {
  for (const node of [...tx.all("node")]) if (node.status?.addr === addr) tx.delete("node", node.id);
  registerNode(tx, context, { id: nodeId, hostname, role: NodeRole.MANAGER, addr });
};

type InPlaceOptions = Omit<RestoreOptions, "hostname" | "addr" | "recoverySecret">;

const sourceOf = (backup: Backup): Source => ({
  state: stateOf(backup),
  index: backup.header.index,
  raftIds: backup.header.raftIds,
});

const readBackup = async ({ backup: path, unlockKey }: InPlaceOptions): Promise<Source> =>
  sourceOf(openBackup(await decodeBackup(createReadStream(path)), unlockKey));

const readSource = async (options: RestoreOptions): Promise<Source & Partial<Pick<FetchedState, "prepare">>> => {
  const { datastore, recoverySecret, repository } = options;
  if (repository === undefined)
    return datastore && recoverySecret ? readDatastore(datastore, recoverySecret) : readBackup(options);
  const { backup, prepare } = await fetchState(repository, `${options.backup}.download`, options.unlockKey);
  return { ...sourceOf(backup), prepare };
};

/** Writes the unfinished folder of a log in which this node is the only manager. */
const createLog = async (
  options: InPlaceOptions,
  source: Source,
  identity: NodeIdentity,
  register?: (tx: Tx) => void,
): Promise<void> => {
  const { dataDir, datastore, nodeId, advertise, keysOf, context, logger } = options;
  const { state, raftIds, former } = source;
  let index = source.index + INDEX_GAP;
  // A recovery reads the objects before there is a leader. That one tries again what fails here, and reports it.
  if (isUpgrading(state)) await migrate(state, async (batch) => applyWithoutLog(state, index++, context, batch), STEPS);
  const cluster = state.cluster()!;
  applyWithoutLog(state, index, context, (tx) => {
    register?.(tx);
    becomeOnlyManager(tx, nodeId);
    // They may have been removed since the backup.
    dropFaults(tx, () => true);
  });
  finishFolderSwap(dataDir);
  const dir = unfinishedFolder(dataDir);
  nodeDisk.makeDirectory(dir);
  const keys = keysOf(dir, identity);
  const member = {
    clusterId: cluster.id,
    self: { raftId: Math.max(0, ...raftIds) + RAFT_ID_GAP, nodeId, addr: advertise },
  };
  const snapshot = { index, removed: raftIds, chunks: state.snapshot() };
  if (datastore !== undefined)
    return createInDatastore(datastore, dir, keys, {
      ...member,
      state: snapshot,
      former,
      recoverySecret: recoverySecretOf(cluster),
    });
  await createMemberFromSnapshot({ dir, logger, keys, ...member, ...snapshot, term: 1 });
};

/**
 * Creates the manager's log folder. The caller must then store the returned identity, which makes the node a member.
 */
export const restoreBackup = async (options: RestoreOptions): Promise<Restored> => {
  const { dataDir, nodeId, context } = options;
  const { prepare, ...source } = await readSource(options);
  const contents = stateContents(source.state);
  const { keyPem, csrPem } = await createKeyAndRequest();
  const subject = { nodeId, role: "manager" } as const;
  const identity = { keyPem, ...(await issueNodeCertificate(source.state.cluster()!, csrPem, subject, context.now)) };
  const images: SavedImage[] = [];
  await createLog(options, source, identity, (tx) => {
    if (prepare) images.push(...prepare(tx, context).images);
    registerManager(tx, context, options);
  });
  installFolder(dataDir, "raft.before-restore");
  return { identity, contents, images };
};

/** Why the state would not accept this certificate. */
const mismatchOf = ({ state }: Source, { certificatePem }: NodeIdentity): string | undefined => {
  const { clusterId, nodeId, issuer } = readCertificate(certificatePem);
  const cluster = state.cluster()!;
  if (cluster.id !== clusterId) return "it belongs to another cluster";
  if (state.get("node", nodeId) === undefined) return "it was made before this node joined";
  return caNames(trustedRoots(cluster)).includes(issuer) ? undefined : "it was made before the CA was replaced";
};

/** Replaces the log of a stopped manager, which keeps its identity. The former folder is kept. */
export const restoreInPlace = async (options: InPlaceOptions, identity: NodeIdentity): Promise<StateContents> => {
  const source = await readBackup(options);
  const mismatch = mismatchOf(source, identity);
  if (mismatch !== undefined)
    throw fieldError("conflict", "backup", mismatch, "Use another one, or restore it on a node that is in no cluster");
  await createLog(options, source, identity);
  const name = `raft.before-restore-${folderTimestamp(options.context.now)}`;
  installFolder(options.dataDir, name);
  const kept = join(options.dataDir, name);
  try {
    if (hasMemberFile(kept)) await markAsMoved(readMemberFile(kept, options.keysOf(kept, identity)));
  } catch (error) {
    options.logger.warn("failed to mark the former data in etcd as outdated", { error });
  }
  return stateContents(source.state);
};
