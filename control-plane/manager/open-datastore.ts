// Opens the log of a manager whose cluster keeps its state in etcd, and lets further managers join it.

import type { handleUnaryCall } from "@grpc/grpc-js";
import { fieldError } from "#base/errors.ts";
import { sleepWith } from "#base/sleep.ts";
import type { DatastoreAccess } from "#control-plane/api/quorum/datastore.ts";
import { yieldWhenIsolated } from "#control-plane/manager/isolated-leader.ts";
import type { ManagerLog, OpenLog } from "#control-plane/manager/log-options.ts";
import { liveFolder } from "#control-plane/manager/recovery/folder-swap.ts";
import { followRecoverySecret } from "#control-plane/manager/recovery-secret.ts";
import { raftAuthority } from "#control-plane/nodes/identity/raft-authority.ts";
import { checkDatastore } from "#control-plane/store/log/etcd/check.ts";
import { EtcdClient, withClient } from "#control-plane/store/log/etcd/client.ts";
import { isPublicKey, newSecret, publicKeyOf } from "#control-plane/store/log/etcd/envelope.ts";
import { type EtcdLog, openEtcdLog } from "#control-plane/store/log/etcd/etcd-log.ts";
import { inspectDatastore } from "#control-plane/store/log/etcd/inspect.ts";
import { readMemberFile, writeMemberFile } from "#control-plane/store/log/etcd/member-file.ts";
import { readManifest } from "#control-plane/store/log/etcd/replica.ts";
import { nodeDisk } from "#control-plane/store/log/raft/node-disk.ts";
import { raftServiceDefinition } from "#control-plane/store/log/raft/raft-service.ts";
import type { Datastore } from "#proto/gen/datastore.ts";
import type { JoinRaftRequest, JoinRaftResponse } from "#proto/gen/raft.ts";
import { changedDatastore } from "#proto/model/datastore.ts";
import { toServiceError } from "#proto/rpc/status.ts";

/** After this time a manager starts without the state, so that it can say what is wrong with etcd. */
const FIRST_READ_MS = 2_000;

/** Becomes a member only if this host can reach etcd. */
export const joinDatastore = async (
  { config, keys, clock }: OpenLog,
  datastore: Datastore,
  join: (publicKey: string) => Promise<JoinRaftResponse>,
): Promise<void> => {
  await withClient(datastore, clock, (client) => client.get(client.layout.tip)).catch((error: Error) => {
    throw fieldError(
      "unavailable",
      "datastore",
      error.message,
      "Every manager must reach etcd: check this host's routes and firewall",
    );
  });
  const secret = newSecret();
  const { raftId } = await join(publicKeyOf(secret));
  writeMemberFile(liveFolder(config.dataDir), keys, { datastore, raftId, secret });
};

const serveJoins = (
  { identity, replicated, servers, trustedCas }: OpenLog,
  log: EtcdLog,
  datastore: () => Datastore,
): void => {
  const { clusterId } = identity;
  const members = () => log.status().members;
  const authority = raftAuthority({ state: replicated.state, clusterId, members, isLeader: () => true, trustedCas });
  const join: handleUnaryCall<JoinRaftRequest, JoinRaftResponse> = async (call, answer) => {
    try {
      const { nodeId, addr, publicKey = "" } = call.request;
      const caller = authority.authenticate(call);
      // The settings contain a private key, so the caller's role must be current.
      await log.readBarrier();
      log.requireLeader();
      authority.authorizeJoin(caller, nodeId, addr);
      if (publicKey !== "" && !isPublicKey(publicKey))
        throw fieldError("invalid", "publicKey", "it is not a public key", "Join with tsctl");
      const raftId = publicKey === "" ? 0 : await log.addMember(nodeId, addr, publicKey);
      answer(null, { raftId, clusterId, peers: [], datastore: datastore() });
    } catch (error) {
      answer(toServiceError(error));
    }
  };
  for (const server of servers) server.addService({ join: raftServiceDefinition.join }, { join });
};

export const openDatastoreLog = async (options: OpenLog, isRestarted: boolean): Promise<ManagerLog> => {
  const { config, identity, keys, replicated, clock, logger } = options;
  const dir = liveFolder(config.dataDir);
  nodeDisk.lock(dir);
  let member = readMemberFile(dir, keys);
  const reader = { clusterId: identity.clusterId, secret: member.secret };
  const client = new EtcdClient(member.datastore, clock);
  const log = openEtcdLog({ ...options, ...reader, client, raftId: member.raftId, stateMachine: replicated.machine });
  // The log reports why it can't read, and keeps trying.
  await Promise.race([log.readBarrier().catch(() => {}), sleepWith(clock)(FIRST_READ_MS)]);
  serveJoins(options, log, () => member.datastore);

  const update: DatastoreAccess["update"] = async (change) => {
    const datastore = changedDatastore(member.datastore, change);
    await checkDatastore(datastore, clock.now());
    const { members } = await withClient(datastore, clock, (other) => readManifest(other, reader));
    const changed = { ...member, datastore };
    writeMemberFile(dir, keys, changed);
    member = changed;
    client.reconnect(datastore);
    return { datastore, others: members.filter(({ raftId }) => raftId !== member.raftId) };
  };
  const status: DatastoreAccess["status"] = async () => ({
    ...(await inspectDatastore(member.datastore)),
    leaseMs: log.leaseMs(),
  });
  const { state } = replicated;
  const secret = followRecoverySecret(state, log, logger);
  return {
    log,
    isRestarted,
    logBytes: log.logBytes,
    leaderComponents: (dispatcher) => [secret, yieldWhenIsolated({ log, state, dispatcher, clock, logger })],
    aroundCommit: secret.aroundCommit,
    datastore: { status, update },
  };
};
