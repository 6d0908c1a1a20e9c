// Opens the manager's replicated log: the existing one, or a new one after the manager joined a cluster or initialised
// it.

import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { TswarmError } from "#base/errors.ts";
import { folderBytes } from "#control-plane/api/quorum/folder-bytes.ts";
import { hasBootstrap } from "#control-plane/manager/bootstrap.ts";
import { joinQuorum } from "#control-plane/manager/join-quorum.ts";
import type { ManagerLog, OpenLog } from "#control-plane/manager/log-options.ts";
import { liveFolder } from "#control-plane/manager/recovery/folder-swap.ts";
import { raftAuthority } from "#control-plane/nodes/identity/raft-authority.ts";
import { hasMemberFile } from "#control-plane/store/log/etcd/member-file.ts";
import { grpcTransport } from "#control-plane/store/log/raft/grpc-transport.ts";
import { type InitialMembers, readRaftIdentity } from "#control-plane/store/log/raft/member-files.ts";
import { requestJoin } from "#control-plane/store/log/raft/membership-client.ts";
import { openRaftLog } from "#control-plane/store/log/raft/raft-log.ts";
import { raftServiceDefinition, raftServiceHandlers } from "#control-plane/store/log/raft/raft-service.ts";
import type { JoinRaftResponse } from "#proto/gen/raft.ts";

const FIRST_RAFT_ID = 1;

const askToJoin = ({ config, identity, credentials, clock }: OpenLog, publicKey = ""): Promise<JoinRaftResponse> => {
  const self = { nodeId: identity.nodeId, addr: config.advertise, publicKey };
  return joinQuorum(config.join, (address) => requestJoin(address, credentials, self), clock);
};

const newCluster = ({ config, identity }: OpenLog): InitialMembers => {
  // Without the bootstrap file there is no CA key. A log started here would be a second cluster with the same id.
  if (!hasBootstrap(config.dataDir))
    throw new TswarmError(
      "unavailable",
      "this manager has no log, no bootstrap file and no address of a manager to join. Run `tsctl cluster leave --force`, " +
        "then `tsctl cluster restore` with a backup or with the cluster's --datastore",
    );
  return { kind: "bootstrap", members: [{ raftId: FIRST_RAFT_ID, nodeId: identity.nodeId, addr: config.advertise }] };
};

/** Opens the embedded log, and registers the raft service. */
const openEmbeddedLog = async (
  options: OpenLog,
  raftId: number,
  beginning: InitialMembers | null,
): Promise<ManagerLog> => {
  const { config, identity, credentials, renewers, servers, keys, replicated, clock, random, logger } = options;
  const dir = liveFolder(config.dataDir);
  const log = await openRaftLog({
    dir,
    raftId,
    clusterId: identity.clusterId,
    keys,
    initialMembers: beginning,
    stateMachine: replicated.machine,
    nodes: () => replicated.state.count("node"),
    transport: grpcTransport({ credentials, renewers, clock, random, logger }),
    clock,
    random,
    logger,
    onFatal: options.onFatal,
    onRemoved: options.onRemoved,
  });
  const authority = raftAuthority({
    state: replicated.state,
    clusterId: identity.clusterId,
    members: log.host.peers,
    isLeader: () => log.status().isLeader,
    trustedCas: options.trustedCas,
  });
  for (const server of servers) server.addService(raftServiceDefinition, raftServiceHandlers(log.host, authority));
  const logBytes = (): number => folderBytes(join(dir, "wal"));
  return { log, isRestarted: log.health().lastIndex > 0, logBytes, leaderComponents: () => [] };
};

/** Most clusters never load it. */
const datastoreCode = () => import("#control-plane/manager/open-datastore.ts");

const openNewLog = async (options: OpenLog): Promise<ManagerLog> => {
  if (options.config.join.length === 0) return openEmbeddedLog(options, FIRST_RAFT_ID, newCluster(options));
  const { raftId, peers, datastore } = await askToJoin(options);
  if (datastore === undefined) return openEmbeddedLog(options, raftId, { kind: "join", peers });
  const { joinDatastore, openDatastoreLog } = await datastoreCode();
  await joinDatastore(options, datastore, (publicKey) => askToJoin(options, publicKey));
  return openDatastoreLog(options, false);
};

/** Joins the cluster or initialises it if there is no log yet, and opens the log. */
export const openManagerLog = async (given: OpenLog): Promise<ManagerLog> => {
  let removed = false;
  const onRemoved = (): void => {
    if (removed) return;
    removed = true;
    given.logger.error("this manager was removed from the cluster", {
      remedy: "demote it, or run `tsctl cluster leave --force` on it, then join again",
    });
    given.onRemoved();
  };
  const options = { ...given, onRemoved };
  const { dataDir } = options.config;
  const dir = liveFolder(dataDir);
  if (hasMemberFile(dir)) return (await datastoreCode()).openDatastoreLog(options, true);
  mkdirSync(dir, { recursive: true, mode: 0o700 });
  const member = readRaftIdentity(dir);
  if (member === null) return openNewLog(options);
  const beginning = hasBootstrap(dataDir) ? newCluster(options) : null;
  return openEmbeddedLog(options, member.raftId, beginning).catch((error) => {
    // The manager crashed after it had created the folder, but before it wrote the first members to it.
    if (TswarmError.from(error).code === "not_found") return openNewLog(options);
    throw error;
  });
};
