// A manager for tests, within the test's process. It has the real services with mutual TLS on the loopback address, and
// an in-memory log with one member.
import type { Client } from "@grpc/grpc-js";
import { newId } from "#base/ids.ts";
import { silentLogger } from "#base/log.ts";
import { type CertificateRole, certificateDigest } from "#base/node/pki.ts";
import { realClock } from "#base/node/system.ts";
import { createCa, createKeyAndRequest, issueCertificate } from "#base/node/x509.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createUserServices } from "#control-plane/api/access/user-services.ts";
import { addClusterServices } from "#control-plane/api/cluster-services.ts";
import { createControlService } from "#control-plane/api/control/control-service.ts";
import { createQuorumService } from "#control-plane/api/quorum/quorum-service.ts";
import { createDispatcher, type Dispatcher } from "#control-plane/nodes/dispatcher/dispatcher.ts";
import { createCaService } from "#control-plane/nodes/identity/ca-service.ts";
import { createRefusals } from "#control-plane/nodes/identity/refusals.ts";
import { endStaleConnections } from "#control-plane/nodes/identity/stale-connections.ts";
import { applyNodeSession, initCluster, registerNode } from "#control-plane/operations/index.ts";
import { createState } from "#control-plane/state/state.ts";
import { createMemoryLog, type MemoryLog, member } from "#control-plane/store/log/testing/memory-log.ts";
import { createReplicatedState, type ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { NodeLocalDefinition } from "#proto/gen/node.ts";
import { ClusterSpec, NodeDescription, NodeRole } from "#proto/gen/types.ts";
import { newJoinToken } from "#proto/model/join-token.ts";
import { openChannel } from "#proto/rpc/client.ts";
import { createServers, listenSecurely } from "#proto/rpc/listener.ts";
import { anonymousCredentials, clientCredentials, type Identity, identitySource } from "#proto/rpc/security.ts";
import type { Handlers, Peer } from "#proto/rpc/server.ts";
import { createUserConnections } from "#proto/rpc/user-connections.ts";

const CLUSTER = "c1";

export type TestManager = {
  readonly address: string;
  readonly replicated: ReplicatedState;
  readonly log: MemoryLog;
  readonly dispatcher: Dispatcher;
  readonly tokens: { readonly worker: string; readonly manager: string };
  /** Issues a certificate by this cluster's CA. The node need not be registered. */
  identity(nodeId: string, role: CertificateRole, clusterId?: string, issuedAt?: number): Promise<Identity>;
  /** Opens a channel to the manager, without a client certificate if no identity is given. `close` closes it. */
  dial(identity?: Identity): Client;
  close(): void;
};

/** Starts a manager. Its cluster has the nodes "m1", a manager with the image localhost/web:1, and "w1", a worker. */
export const startTestManager = async (
  heartbeatMs = 5_000,
  node = {} as Handlers<NodeLocalDefinition>,
): Promise<TestManager> => {
  const random = seededRandom(9);
  const ca = await createCa(Date.now());
  const digest = certificateDigest(ca.certificatePem);
  const tokens = { worker: newJoinToken(digest, random), manager: newJoinToken(digest, random) };
  const replicated = createReplicatedState(createState(), realClock, random);
  const log = createMemoryLog(replicated.machine);
  log.setStatus({ members: [member(1, "m1")] });
  replicated.attach(log);
  await replicated.write((tx, ctx) => {
    initCluster(tx, ctx, {
      id: CLUSTER,
      spec: ClusterSpec.fromPartial({ heartbeatMs }),
      caCertificatePem: Buffer.from(ca.certificatePem),
      caKeyPem: Buffer.from(ca.keyPem),
      joinTokenWorker: tokens.worker,
      joinTokenManager: tokens.manager,
    });
    registerNode(tx, ctx, { id: "m1", hostname: "alpha", role: NodeRole.MANAGER, addr: "192.0.2.1" });
    const images = [{ digest: "sha256:1", names: ["localhost/web:1"] }];
    applyNodeSession(tx, ctx, "m1", {
      description: NodeDescription.fromPartial({ hostname: "alpha", images }),
      addr: "",
    });
    registerNode(tx, ctx, { id: "w1", hostname: "beta", role: NodeRole.WORKER, addr: "192.0.2.2" });
  });

  const identity: TestManager["identity"] = async (nodeId, role, clusterId = CLUSTER, issuedAt = Date.now()) => {
    const { keyPem, csrPem } = await createKeyAndRequest();
    const certificatePem = await issueCertificate(ca, csrPem, { nodeId, clusterId, role }, issuedAt, 3_600_000);
    return { keyPem, certificatePem, caPem: ca.certificatePem };
  };
  const refusals = createRefusals(realClock, silentLogger);
  const dispatcher = createDispatcher({
    replicated,
    clock: realClock,
    logger: silentLogger,
    newId: () => newId(random),
    managers: () => log.status().members.map(({ nodeId, addr, leader }) => ({ nodeId, addr, leader })),
    leaderAddr: () => "",
    refusals,
  });
  dispatcher.start();
  const servers = createServers();
  const services = {
    replicated,
    clusterId: CLUSTER,
    clock: realClock,
    refusals,
    dispatcher,
    ca: createCaService(replicated, realClock, () => [address]),
    control: createControlService({ replicated, log, dispatcher, clock: realClock, random }),
    quorum: createQuorumService({
      eventBus: () => undefined,
      log,
      state: replicated.state,
      clock: realClock,
      refusals,
      dial: (to) => openChannel(to),
      logBytes: () => 0,
      loopDelayMs: () => 0,
      metrics: async () => "",
    }),
  };
  const connections = createUserConnections();
  const users = createUserServices({ ...services, node, connections, logger: silentLogger });
  const expired = new Map<string, Peer>();
  addClusterServices(servers, { ...services, users, expired });
  const own = identitySource(await identity("m1", "manager"));
  const listener = await listenSecurely({
    address: "127.0.0.1:0",
    identity: own,
    servers,
    expired,
    users: connections,
  });
  const stopReview = endStaleConnections(replicated.state, listener);
  const address = `127.0.0.1:${listener.port}`;
  const channels: Client[] = [];
  return {
    address,
    replicated,
    log,
    dispatcher,
    tokens,
    identity,
    dial(given) {
      const channel = openChannel(address, given ? clientCredentials(given) : anonymousCredentials(ca.certificatePem));
      channels.push(channel);
      return channel;
    },
    close() {
      dispatcher.stop("");
      for (const channel of channels) channel.close();
      stopReview();
      listener.close();
      for (const server of Object.values(servers)) server.forceShutdown();
    },
  };
};
