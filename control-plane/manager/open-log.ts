// Opens the manager's replicated log: the existing one, or a new one after the manager joined a cluster or initialised
// it.
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import type { ChannelCredentials, Server } from "@grpc/grpc-js";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import type { Membership } from "#base/node/identity-files.ts";
import type { Random } from "#base/random.ts";
import { raftAuthority } from "#control-plane/identity/raft-authority.ts";
import type { ReplicatedLog } from "#control-plane/log/log.ts";
import { hasBootstrap } from "#control-plane/manager/bootstrap.ts";
import type { ManagerConfig } from "#control-plane/manager/config.ts";
import { joinQuorum } from "#control-plane/manager/join-quorum.ts";
import { grpcTransport } from "#control-plane/raft-host/grpc-transport.ts";
import type { DataKeys } from "#control-plane/raft-host/keys.ts";
import type { InitialMembers } from "#control-plane/raft-host/member-files.ts";
import { requestJoin } from "#control-plane/raft-host/membership-client.ts";
import { openRaftLog, type RaftLog, readRaftIdentity } from "#control-plane/raft-host/raft-log.ts";
import { raftServiceDefinition, raftServiceHandlers } from "#control-plane/raft-host/raft-service.ts";
import type { ReplicatedState } from "#control-plane/replicated/replicated-state.ts";

const FIRST_RAFT_ID = 1;

export type OpenLog = {
  readonly config: ManagerConfig;
  readonly identity: Membership;
  readonly credentials: ChannelCredentials;
  /** The raft transport adds functions here that reopen its connections with the newest certificate. */
  readonly renewers: Set<() => Promise<void>>;
  /** The raft service is registered on each of them. */
  readonly servers: readonly Server[];
  readonly keys: DataKeys;
  readonly replicated: ReplicatedState;
  /** Names of the CAs that the leader told this manager's agent to trust. */
  readonly trustedCas: () => readonly string[];
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** Called when this manager was removed from the quorum. */
  readonly onRemoved: () => void;
};

const joinCluster = async ({
  config,
  identity,
  credentials,
  clock,
}: OpenLog): Promise<{ raftId: number; beginning: InitialMembers }> => {
  const self = { nodeId: identity.nodeId, addr: config.advertise };
  const { raftId, peers } = await joinQuorum(config.join, (address) => requestJoin(address, credentials, self), clock);
  return { raftId, beginning: { kind: "join", peers } };
};

const newCluster = ({ config, identity }: OpenLog): { raftId: number; beginning: InitialMembers } => {
  // Without the bootstrap file there is no CA key. A log started here would be a second cluster with the same id.
  if (!hasBootstrap(config.dataDir))
    throw new TswarmError(
      "unavailable",
      "this manager has no log, no bootstrap file and no address of a manager to join",
    );
  return {
    raftId: FIRST_RAFT_ID,
    beginning: {
      kind: "bootstrap",
      members: [{ raftId: FIRST_RAFT_ID, nodeId: identity.nodeId, addr: config.advertise }],
    },
  };
};

/** Joins the quorum or initialises it if there is no log yet, opens the log, and registers the raft service. */
export const openManagerLog = async (options: OpenLog): Promise<ReplicatedLog> => {
  const { config, identity, credentials, renewers, servers, keys, replicated, clock, random, logger, onRemoved } =
    options;
  const dir = join(config.dataDir, "raft");
  let removed = false;
  mkdirSync(dir, { recursive: true, mode: 0o700 });
  const member = readRaftIdentity(dir);
  const open = (raftId: number, beginning: InitialMembers | null): Promise<RaftLog> =>
    openRaftLog({
      dir,
      raftId,
      clusterId: identity.clusterId,
      keys,
      initialMembers: beginning,
      stateMachine: replicated.machine,
      transport: grpcTransport({ credentials, renewers, clock, random, logger }),
      clock,
      random,
      logger,
      onFatal(error) {
        // After a failed write, only a restart shows what is on the disk. Nothing was acknowledged that was not
        // written.
        logger.error("replicated log failed, exiting", { error });
        process.exit(1);
      },
      onRemoved() {
        if (removed) return;
        removed = true;
        logger.error("this manager was removed from the cluster", {
          remedy: "demote it, or run `tsctl cluster leave --force` on it, then join again",
        });
        onRemoved();
      },
    });
  const openNew = async (): Promise<RaftLog> => {
    const { raftId, beginning } = config.join.length > 0 ? await joinCluster(options) : newCluster(options);
    return open(raftId, beginning);
  };
  const log = member
    ? await open(member.raftId, hasBootstrap(config.dataDir) ? newCluster(options).beginning : null).catch((error) => {
        // The manager crashed after it had created the folder, but before it wrote the first members to it.
        if (TswarmError.from(error).code === "not_found") return openNew();
        throw error;
      })
    : await openNew();
  const authority = raftAuthority({
    state: replicated.state,
    clusterId: identity.clusterId,
    members: log.host.peers,
    isLeader: () => log.status().isLeader,
    trustedCas: options.trustedCas,
  });
  for (const server of servers) server.addService(raftServiceDefinition, raftServiceHandlers(log.host, authority));
  return log;
};
