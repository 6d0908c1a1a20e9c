// Opens the log behind a member's put service, with raft or in etcd.
import path from "node:path";
import * as grpc from "@grpc/grpc-js";
import { silentLogger } from "#base/log.ts";
import { realClock, systemRandom } from "#base/node/system.ts";
import { EtcdClient } from "#control-plane/store/log/etcd/client.ts";
import { publicKeyOf } from "#control-plane/store/log/etcd/envelope.ts";
import { openEtcdLog } from "#control-plane/store/log/etcd/etcd-log.ts";
import { seedLog } from "#control-plane/store/log/etcd/seed.ts";
import type { ReplicatedLog, StateMachine } from "#control-plane/store/log/log.ts";
import { grpcTransport } from "#control-plane/store/log/raft/grpc-transport.ts";
import type { Peer } from "#control-plane/store/log/raft/peers.ts";
import { openRaftLog } from "#control-plane/store/log/raft/raft-log.ts";
import { raftServiceDefinition, raftServiceHandlers } from "#control-plane/store/log/raft/raft-service.ts";
import { allowAll } from "#control-plane/store/log/raft/testing/authority.ts";
import { waitFor } from "#control-plane/store/log/raft/testing/cluster.ts";
import type { Datastore } from "#proto/gen/datastore.ts";
import { benchKeys } from "./keys.ts";

type Member = {
  readonly raftId: number;
  readonly peers: Peer[];
  readonly stateMachine: StateMachine;
  readonly nodes: () => number;
};

const fail = (error: unknown): never => {
  console.error(error);
  process.exit(1);
};

const COMMON = { clusterId: "bench", clock: realClock, logger: silentLogger, onFatal: fail } as const;

/** Also adds raft's service to `server`. */
export const openWithRaft = async (
  { raftId, peers, stateMachine, nodes }: Member,
  root: string,
  server: grpc.Server,
): Promise<ReplicatedLog> => {
  const log = await openRaftLog({
    ...COMMON,
    dir: path.join(root, `m${raftId}`),
    raftId,
    initialMembers: { kind: "bootstrap", members: peers },
    stateMachine,
    nodes,
    transport: grpcTransport({
      credentials: grpc.credentials.createInsecure(),
      clock: realClock,
      random: systemRandom,
      logger: silentLogger,
    }),
    keys: benchKeys(),
    random: systemRandom,
  });
  server.addService(raftServiceDefinition, raftServiceHandlers(log.host, allowAll));
  return log;
};

/** The first member creates the log and adds the others, so they must start after it. */
export const openInEtcd = async (
  { raftId, peers, stateMachine }: Member,
  datastore: Datastore,
): Promise<ReplicatedLog> => {
  const client = new EtcdClient(datastore, realClock);
  const self = peers.find((peer) => peer.raftId === raftId)!;
  const secret = self.nodeId;
  const open = () =>
    openEtcdLog({ ...COMMON, client, raftId, secret, stateMachine, onRemoved: () => fail("this member was removed") });
  if (self !== peers[0]) return open();

  await seedLog(client, { clusterId: COMMON.clusterId, self, secret, recoverySecret: "bench", now: realClock.now() });
  const log = open();
  await waitFor("a leader", () => log.status().isLeader);
  for (const { nodeId, addr } of peers.slice(1)) await log.addMember(nodeId, addr, publicKeyOf(nodeId));
  return log;
};
