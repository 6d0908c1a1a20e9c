// The manager process. It runs the replicated log, the cluster state and the services on top of them. Other nodes
// connect to one port with mutual TLS, the local agent to a Unix socket.

import { existsSync, writeSync } from "node:fs";
import { flushCompileCache } from "node:module";
import { setPriority } from "node:os";
import { dirname } from "node:path";
import { setFlagsFromString } from "node:v8";
import type { Client } from "@grpc/grpc-js";
import { TswarmError } from "#base/errors.ts";
import { newId } from "#base/ids.ts";
import { lockCode } from "#base/linux/lock-code.ts";
import { ensureWorkersKey } from "#base/linux/restic-workers-key.ts";
import { reuseMemoryInHeavyTraffic } from "#base/linux/reuse-memory.ts";
import { limitHeapGrowth } from "#base/node/buffer-garbage.ts";
import { keepMemoryOutOfCoreDumps } from "#base/node/core-dumps.ts";
import { loadIdentity, lockedSubject, type Membership } from "#base/node/identity-files.ts";
import { watchLoopDelay } from "#base/node/loop-delay.ts";
import { publishManagerAddress } from "#base/node/manager-address.ts";
import {
  LARGE_LEADER_GROWTH_PERCENT,
  LARGE_LEADER_SESSIONS,
  MANAGER_BUFFER_ACCOUNTING,
} from "#base/node/manager-heap.ts";
import { optimizeLater } from "#base/node/optimize-later.ts";
import { caNames } from "#base/node/pki.ts";
import { postponedTagsFile } from "#base/node/postponed-tags-file.ts";
import { collectStartGarbage } from "#base/node/start-garbage.ts";
import { jsonLogger, realClock, systemRandom, writeTo } from "#base/node/system.ts";
import { sleepWith } from "#base/sleep.ts";
import { createUserServices } from "#control-plane/api/access/user-services.ts";
import { addClusterServices } from "#control-plane/api/cluster-services.ts";
import { createControlService } from "#control-plane/api/control/control-service.ts";
import { callInProcess } from "#control-plane/api/control/in-process.ts";
import { createFloatingService } from "#control-plane/api/floating/floating-service.ts";
import { createQuorumService } from "#control-plane/api/quorum/quorum-service.ts";
import { followCertificates } from "#control-plane/controllers/certificates/follow-certificates.ts";
import { followCaRotation } from "#control-plane/controllers/follow-ca-rotation.ts";
import { followReleases } from "#control-plane/controllers/follow-releases.ts";
import { followTunnels } from "#control-plane/controllers/follow-tunnels.ts";
import { followUpgrade } from "#control-plane/controllers/follow-upgrade.ts";
import { followImages } from "#control-plane/controllers/image-upkeep.ts";
import { createLeaderLoop } from "#control-plane/controllers/leader-loop.ts";
import { followRekey } from "#control-plane/controllers/rekey.ts";
import { followRemovedNodes } from "#control-plane/controllers/removed-nodes.ts";
import { followTraffic } from "#control-plane/controllers/traffic/follow-traffic.ts";
import { openAgentPipe } from "#control-plane/manager/agent-pipe.ts";
import { bootstrapCluster } from "#control-plane/manager/bootstrap.ts";
import { parseManagerConfig } from "#control-plane/manager/config.ts";
import { findLeader } from "#control-plane/manager/find-leader.ts";
import { followLock } from "#control-plane/manager/follow-lock.ts";
import { managerMembership } from "#control-plane/manager/membership.ts";
import { openManagerLog } from "#control-plane/manager/open-log.ts";
import { awaitOutdatedNodes } from "#control-plane/manager/outdated-nodes.ts";
import { announceAddress } from "#control-plane/manager/own-address.ts";
import { ownAgentHandlers } from "#control-plane/manager/own-agent.ts";
import { finishFolderSwap, liveFolder } from "#control-plane/manager/recovery/folder-swap.ts";
import { expireRegistrations } from "#control-plane/manager/registrations.ts";
import { startSignOfLife } from "#control-plane/manager/sign-of-life.ts";
import { followAlerts } from "#control-plane/monitoring/alerts/follow-alerts.ts";
import { createObserver } from "#control-plane/monitoring/alerts/observer.ts";
import { send } from "#control-plane/monitoring/alerts/send.ts";
import { openStatusFile } from "#control-plane/monitoring/alerts/status-file.ts";
import { watchQuorum } from "#control-plane/monitoring/alerts/watch-quorum.ts";
import { followEventBus } from "#control-plane/monitoring/event-bus/follow-event-bus.ts";
import { sampleSources } from "#control-plane/monitoring/event-bus/sample-sources.ts";
import { createFindings } from "#control-plane/monitoring/findings/findings.ts";
import { createManagerMetrics } from "#control-plane/monitoring/metrics/manager-metrics.ts";
import { createDispatcher } from "#control-plane/nodes/dispatcher/dispatcher.ts";
import { createCaService } from "#control-plane/nodes/identity/ca-service.ts";
import { createRefusals } from "#control-plane/nodes/identity/refusals.ts";
import { endStaleConnections } from "#control-plane/nodes/identity/stale-connections.ts";
import { callerAddress, comesFrom } from "#control-plane/state/reports/node-report.ts";
import { createState } from "#control-plane/state/state.ts";
import { followLeadership, type Leadership } from "#control-plane/store/leadership.ts";
import { openMemberKeys } from "#control-plane/store/member-keys.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import { createNodeAccess } from "#control-plane/volumes/node-access.ts";
import { followVolumes } from "#control-plane/volumes/runner.ts";
import { readCluster } from "#diagnosis/sources/read-cluster.ts";
import type { Cluster } from "#diagnosis/sources/sources.ts";
import { CaDefinition } from "#proto/gen/ca.ts";
import { ControlDefinition } from "#proto/gen/control.ts";
import { QuorumDefinition } from "#proto/gen/quorum.ts";
import { connected, MANAGER_KEEPALIVE, openChannel } from "#proto/rpc/client.ts";
import { createGrpcServer } from "#proto/rpc/create-server.ts";
import { createHandshakeQueue } from "#proto/rpc/handshake-queue.ts";
import { createServers, listenSecurely } from "#proto/rpc/listener.ts";
import { grpcListen, listenLocally } from "#proto/rpc/local-socket.ts";
import { clientCredentials, identitySource } from "#proto/rpc/security.ts";
import { addService, type Peer } from "#proto/rpc/server.ts";
import { createUserConnections } from "#proto/rpc/user-connections.ts";

/** Gives each channel its own connection: a shared one may have been opened with a former certificate. */
const OWN_CONNECTION = { ...MANAGER_KEEPALIVE, "grpc.use_local_subchannel_pool": 1 };

/** As a nice value (setpriority(2)). Busy containers on the same host must not keep a manager from answering others. */
const PRIORITY = -10;

/** Half of the election timeout: followers of a leader that is blocked for longer soon elect another one. */
const LONG_DELAY_MS = 250;

const config = parseManagerConfig(process.argv.slice(2));
const logger = jsonLogger(writeTo(process.stdout), config.logLevel).with({ process: "manager" });

const agent = openAgentPipe(process.stdin, (line) => {
  try {
    writeSync(3, `${line}\n`);
  } catch {
    // The manager was started by hand, so there is no pipe.
  }
});

/** Ends the process. The agent reports the reason and starts another one. */
const fail = (what: string, error: unknown): never => {
  logger.error(what, { error });
  agent.send(TswarmError.from(error).message);
  process.exit(1);
};

const main = async (): Promise<void> => {
  keepMemoryOutOfCoreDumps(logger);
  try {
    setPriority(PRIORITY);
  } catch (error) {
    logger.warn("failed to raise the priority of this process", { error });
  }
  if (config.isEarly && !(await agent.mayProceed())) return;
  const givenKey = lockedSubject(config.identityDir) ? await agent.unlockKey() : "";
  const identity = loadIdentity(config.identityDir, givenKey);
  if (!identity)
    throw new TswarmError("invalid", `no certificate in ${config.identityDir}: the node is not part of a cluster`);
  const source = identitySource(identity);
  const credentials = clientCredentials(source);
  let trustedCas = caNames(identity.caPem);
  source.onReplaced(({ caPem }) => {
    trustedCas = caNames(caPem);
  });
  const channels = new Map<string, Client>();
  const renewers = new Set<() => Promise<void>>();
  const dial = (address: string): Client => {
    let channel = channels.get(address);
    if (!channel) channels.set(address, (channel = openChannel(address, credentials, OWN_CONNECTION)));
    return channel;
  };
  /**
   * Uses the new certificate for new calls. They need new connections, because managers that know the new certificate
   * may refuse the former one. Former channels stay open for the calls in progress, and disconnect after half an hour
   * without calls.
   */
  const replaceIdentity = async (next: Membership): Promise<void> => {
    const isRenewed = next.certificatePem !== source.current().certificatePem;
    source.replace(next);
    if (!isRenewed) return;
    channels.clear();
    await Promise.all([...renewers].map((renew) => renew()));
  };

  finishFolderSwap(config.dataDir);
  const keys = openMemberKeys(liveFolder(config.dataDir), identity, givenKey);
  const replicated = createReplicatedState(createState(), realClock, systemRandom, logger);
  const servers = createServers();
  const local = createGrpcServer();

  const refusals = createRefusals(realClock, logger);
  let leadership: Leadership | undefined;
  const { log, isRestarted, logBytes, leaderComponents, aroundCommit, datastore } = await openManagerLog({
    config,
    identity,
    credentials,
    renewers,
    servers: [servers.managers, servers.workers, servers.anonymous],
    trustedCas: () => trustedCas,
    keys,
    replicated,
    clock: realClock,
    random: systemRandom,
    logger,
    // Only a restart shows what is stored. Nothing was acknowledged that was not written.
    onFatal: (error) => fail("replicated log failed, exiting", error),
    // After another manager was recovered from a lost quorum, this one may still lead the old quorum.
    onRemoved() {
      leadership?.stop();
      agent.send("removed");
    },
  });
  replicated.attach(log, aroundCommit);

  const handshakes = createHandshakeQueue(realClock, () => dispatcher.ownTurn());
  const dispatcher = createDispatcher({
    handshakes,
    replicated,
    clock: realClock,
    logger,
    newId: () => newId(systemRandom),
    managers: () => log.status().members.map((m) => ({ nodeId: m.nodeId, addr: m.addr, leader: m.leader })),
    leaderAddr: () => leadership?.leaderAddr() ?? "",
    refusals,
  });
  const control = createControlService({ replicated, log, dispatcher, clock: realClock, random: systemRandom });
  /** The APIs as tsctl sees them. */
  const cluster: Cluster = {
    now: realClock.now,
    sleep: sleepWith(realClock),
    control: async () => callInProcess(control),
    quorum: async () => callInProcess(quorum),
  };
  const findings = createFindings(async () => (await readCluster(cluster)).findings, realClock, logger);
  const eventBus = followEventBus(
    replicated,
    sampleSources({
      state: replicated.state,
      control: callInProcess(control),
      findings: findings.latest,
      clock: realClock,
    }),
    realClock,
    logger,
  );
  const alerting = { state: replicated.state, clock: realClock, logger, send };
  const leaderLoop = createLeaderLoop({ replicated, prefetch: dispatcher.prefetch, clock: realClock, logger });
  const outdatedNodes = awaitOutdatedNodes({
    state: replicated.state,
    log,
    dispatcher,
    nodeId: identity.nodeId,
    clock: realClock,
    logger,
  });
  leadership = followLeadership(
    log,
    [
      { start: () => bootstrapCluster(config.dataDir, replicated), stop: () => {} },
      outdatedNodes,
      followUpgrade({ replicated, clock: realClock, logger }),
      ...leaderComponents(dispatcher),
      leaderLoop,
      dispatcher,
      managerMembership({ log, state: replicated.state, dispatcher, clock: realClock, logger }),
      expireRegistrations({ log, replicated, clock: realClock, logger }),
      followCaRotation({ replicated, dispatcher, clock: realClock, logger }),
      followRemovedNodes({ replicated, clock: realClock, logger }),
      followImages({ replicated, dispatcher, clock: realClock, logger }),
      followTunnels({ replicated, clock: realClock, logger }),
      followRekey({ replicated, dispatcher, clock: realClock, logger }),
      followCertificates({ replicated, dispatcher, clock: realClock, logger }),
      followReleases({ replicated, clock: realClock, logger }),
      followTraffic({ replicated, broker: dispatcher.broker, clock: realClock, logger }),
      followVolumes({
        replicated,
        access: createNodeAccess(replicated.state, ensureWorkersKey),
        prefetch: dispatcher.prefetch,
        broker: dispatcher.broker,
        log,
        clock: realClock,
        logger,
      }),
      eventBus,
      followAlerts({
        ...alerting,
        replicated,
        createObserver: (signal) => createObserver({ ...alerting, cluster }, signal),
      }),
    ],
    realClock,
    logger,
  );

  const problem = datastore && (() => log.health().problem);
  const toLeader = () =>
    findLeader({
      leadership,
      problem,
      refusal: outdatedNodes.problem,
      own: config.advertise,
      dial,
      connected,
      clock: realClock,
    });

  const loopDelay = watchLoopDelay((longestMs) => {
    if (longestMs > LONG_DELAY_MS) logger.warn("event loop was blocked", { longestMs: Math.round(longestMs) });
  });
  const quorum = createQuorumService({
    log,
    state: replicated.state,
    clock: realClock,
    dial,
    datastore,
    logBytes,
    eventBus: eventBus.status,
    awaitedNodes: dispatcher.awaitedNodes,
    loopDelayMs: loopDelay.longestMs,
    metrics: createManagerMetrics({
      log,
      state: replicated.state,
      leading: leadership.leading,
      sessions: dispatcher.sessions,
      findings: findings.latest,
      commitTimes: replicated.commitTimes,
      passTimes: leaderLoop.passTimes,
      logBytes,
      longestTurnMs: loopDelay.longestMs,
    }),
    refusals,
  });
  const connections = createUserConnections();
  let toAgent: Client | undefined;
  const node = ownAgentHandlers(() => (toAgent ??= openChannel(`unix:${config.agentSocket}`)));
  const users = createUserServices({
    replicated,
    control,
    quorum,
    node,
    hasPostponedTags: () => existsSync(postponedTagsFile(dirname(config.dataDir))),
    connections,
    toLeader,
    clock: realClock,
    logger,
  });
  const services = {
    users,
    replicated,
    clusterId: identity.clusterId,
    clock: realClock,
    control,
    quorum,
    dispatcher: outdatedNodes.sessions,
    toLeader,
    refusals,
    floating: createFloatingService(log, replicated.state, realClock, isRestarted),
    ca: createCaService(replicated, realClock, () => log.status().members.map((m) => m.addr)),
  };
  const expired = new Map<string, Peer>();
  addClusterServices(servers, { ...services, expired });
  // Whoever can open the socket acts as this node.
  const self: Peer = { nodeId: identity.nodeId, clusterId: identity.clusterId, role: "manager" };
  addService(local, ControlDefinition, control, {
    forwardTo: toLeader,
    local: self,
    users: users.control,
    isForUsers: true,
  });
  // Not forwarded to the leader: an expired certificate of this node may be the reason why it can't reach the others.
  addService(local, CaDefinition, services.ca, { local: self });
  addService(local, QuorumDefinition, quorum, {
    users: users.quorum,
    isForUsers: true,
  });

  const listener = await listenSecurely({
    address: config.listen,
    identity: source,
    servers,
    expired,
    handshakes,
    users: connections,
    // Raft and forwarded commands must not wait behind thousands of agents.
    isUrgent: (client) => log.status().members.some(({ addr }) => comesFrom(client, callerAddress(addr))),
    nodeCount: () => replicated.state.count("node"),
    onNodeConnected() {
      if (dispatcher.sessions() >= LARGE_LEADER_SESSIONS) limitHeapGrowth(LARGE_LEADER_GROWTH_PERCENT);
    },
    onInvalidCertificate: (address, reason) =>
      refusals.note(undefined, address, `its certificate is not valid: ${reason}`),
  });
  const stopReview = endStaleConnections(replicated.state, listener);
  await listenLocally(grpcListen(local), config.socket);
  publishManagerAddress(config.agentSocket, config.listen, config.advertise);
  const stopAnnouncing = announceAddress({ log, advertise: config.advertise, dial, clock: realClock, logger });
  const quorumAlerts = watchQuorum({
    ...alerting,
    log,
    readStatus: () => callInProcess(quorum).status({}),
    file: openStatusFile(config.dataDir, logger),
  });
  flushCompileCache();
  setFlagsFromString(MANAGER_BUFFER_ACCOUNTING);
  lockCode();
  reuseMemoryInHeavyTraffic();
  optimizeLater();
  collectStartGarbage(realClock);
  logger.info("manager started", { listen: config.listen, node: identity.nodeId, raftId: log.status().raftId });

  const stop = async (): Promise<void> => {
    stopAnnouncing();
    void quorumAlerts.stop();
    leadership.stop();
    await log.stop();
    stopReview();
    listener.close();
    for (const server of [...Object.values(servers), local]) server.forceShutdown();
    process.exit(0);
  };
  agent.onEnd(() => void stop());
  let { keyPem } = identity;
  const settleLock = followLock({
    state: replicated.state,
    keys,
    agent,
    logger,
    keyPem: () => keyPem,
    onFailure(error) {
      // If the keys can't be written to the disk, the log can't be written either.
      logger.error("failed to apply the cluster's autolock setting to this manager", { error });
      process.exit(1);
    },
  });
  /**
   * Tries the current unlock key and the one from the start: the agent may have sealed the file just before the key
   * changed.
   */
  const reload = (): Membership | undefined => {
    try {
      return loadIdentity(config.identityDir, replicated.state.cluster()?.unlockKey);
    } catch {
      return loadIdentity(config.identityDir, givenKey);
    }
  };
  // The agent sends SIGHUP after it has renewed the node's certificate.
  process.on("SIGHUP", async () => {
    const renewed = reload();
    if (renewed) {
      keyPem = renewed.keyPem;
      settleLock();
      await replaceIdentity(renewed);
    }
    logger.info("certificate reloaded");
    agent.send("reloaded");
  });
  process.once("SIGTERM", () => void stop());
  process.once("SIGINT", () => void stop());
  // The agent may send SIGHUP after this line, so the handler must be installed before.
  agent.send("ready");
  startSignOfLife({
    clock: realClock,
    folder: config.dataDir,
    onAlive: () => agent.send("alive"),
    onFailure: (error) => fail("manager can't open files any more, ending it", error),
  });
};

main().catch((error) => fail("failed to start the manager", error));
