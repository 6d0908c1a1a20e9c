// The entry point of the agent, which runs on every node. This file creates the agent's parts in order, and gives each
// the earlier ones that it needs. A part that has news for a later one publishes it, and the later one subscribes.

import { mkdirSync, readdirSync } from "node:fs";
import { flushCompileCache } from "node:module";
import { join } from "node:path";
import { attempt } from "#base/attempt.ts";
import { fieldError, TswarmError } from "#base/errors.ts";
import { forbidCoreDumps } from "#base/linux/dumpable.ts";
import { lockFolder } from "#base/linux/files.ts";
import { lockCode } from "#base/linux/lock-code.ts";
import { reuseMemoryInHeavyTraffic } from "#base/linux/reuse-memory.ts";
import type { Logger } from "#base/log.ts";
import { optimizeLater } from "#base/node/optimize-later.ts";
import { collectStartGarbage } from "#base/node/start-garbage.ts";
import { claimFolders } from "#base/node/stored-format.ts";
import { jsonLogger, realClock, systemRandom, writeTo } from "#base/node/system.ts";
import { createSupervisor } from "#base/supervisor.ts";
import { createTopic } from "#base/topic.ts";
import { openFlowCounter } from "#net/flows/counter.ts";
import { addressKey } from "#net/flows/counts.ts";
import { watchLargeRoutes } from "#net/kernel/host-routes.ts";
import { serveClients } from "#node-agent/api/serve-clients.ts";
import { createProber } from "#node-agent/api/streams/prober.ts";
import { createPolicyProbing } from "#node-agent/api/streams/probes/under-policy.ts";
import { serveStream } from "#node-agent/api/streams/serve-stream.ts";
import type { StreamContext } from "#node-agent/api/streams/stream-context.ts";
import { createTracer } from "#node-agent/api/streams/tracer.ts";
import { createBuilder } from "#node-agent/build/build-image.ts";
import { hostOf } from "#node-agent/cluster/membership/advertise-address.ts";
import { type ClusterNode, createClusterNode, type Member } from "#node-agent/cluster/membership/cluster-node.ts";
import { createMembership, dispatcherOf } from "#node-agent/cluster/membership/current-membership.ts";
import { testJoinedOverlays } from "#node-agent/cluster/membership/joined-overlays.ts";
import { keepDataPathPort } from "#node-agent/cluster/session/data-path-port.ts";
import { followViews, type ViewFollower } from "#node-agent/cluster/session/follow-views.ts";
import { createManagerContact, type ManagerContact } from "#node-agent/cluster/session/manager-contact.ts";
import type { SessionOptions } from "#node-agent/cluster/session/options.ts";
import { openViewStore, spareViewPath, viewPath } from "#node-agent/cluster/session/view-store.ts";
import { Witness } from "#node-agent/cluster/session/witness.ts";
import { type AgentConfig, parseAgentConfig } from "#node-agent/config.ts";
import { createLogForwarder } from "#node-agent/containers/logs/forward-log.ts";
import { containerGroup, detectCgroups } from "#node-agent/containers/runtime/cgroup.ts";
import { openRuntime } from "#node-agent/containers/runtime/crun-runtime.ts";
import { openJobGroup } from "#node-agent/containers/runtime/job-group.ts";
import { keepReserve } from "#node-agent/containers/runtime/reserve.ts";
import { watchLimits } from "#node-agent/containers/runtime/watch-limits.ts";
import { createFloating, type Floating } from "#node-agent/ingress/floating/floating.ts";
import { startHostProxy } from "#node-agent/ingress/proxy/proxy-on-host.ts";
import { VpnClients } from "#node-agent/ingress/vpn/clients.ts";
import { createVpnGateway } from "#node-agent/ingress/vpn/gateway.ts";
import { withoutVpnClients } from "#node-agent/ingress/vpn/views.ts";
import { migrateFolders } from "#node-agent/migrations/migrate.ts";
import { checkPackages, checkVersions } from "#node-agent/missing-packages.ts";
import { managerAddress, type Self } from "#node-agent/network/desired/desired-networks.ts";
import { createDenials } from "#node-agent/network/flows/denials/denials.ts";
import { createFlowMeter } from "#node-agent/network/flows/flow-meter.ts";
import { ownersOf } from "#node-agent/network/flows/owners.ts";
import type { ResolvedNames } from "#node-agent/network/flows/resolved-names.ts";
import type { Networking } from "#node-agent/network/reconciler/networking.ts";
import { type NetworkParts, startNetworkParts } from "#node-agent/network/reconciler/parts.ts";
import { withUnfilteredNotices } from "#node-agent/network/reconciler/unfiltered-notices.ts";
import { connectVolumes } from "#node-agent/reports/description/cluster-volumes.ts";
import { describeNode } from "#node-agent/reports/description/describe-node.ts";
import { watchDescription } from "#node-agent/reports/description/description-changes.ts";
import { watchWireGuard } from "#node-agent/reports/description/watch-wireguard.ts";
import { createNodeHealth, type NodeHealth } from "#node-agent/reports/health/node-health.ts";
import { deleteRemovedImages } from "#node-agent/reports/usage/disk.ts";
import { createMeter } from "#node-agent/reports/usage/meter.ts";
import type { PressureSources } from "#node-agent/reports/usage/pressure-watch.ts";
import { findServiceImages } from "#node-agent/reports/usage/service-images.ts";
import { createRegistry } from "#node-agent/storage/images/registry.ts";
import { connectImages } from "#node-agent/storage/images/reports/cluster-images.ts";
import { openImageStore } from "#node-agent/storage/images/store.ts";
import { createImageSupply, type SupplyOptions } from "#node-agent/storage/images/supply.ts";
import { downgradeObstacle } from "#node-agent/storage/volumes/downgrade.ts";
import { createContainerFeed } from "#node-agent/tasks/reconcile/container-feed.ts";
import { followResolvConf } from "#node-agent/tasks/reconcile/follow-resolv-conf.ts";
import { openSharedFiles, sharedFilesDir } from "#node-agent/tasks/reconcile/shared-files.ts";
import { taskPaths, tasksDirOf } from "#node-agent/tasks/reconcile/task-files.ts";
import { startTaskRunner, type TaskRunner } from "#node-agent/tasks/reconcile/task-runner.ts";
import { createTaskTable } from "#node-agent/tasks/reconcile/task-table.ts";
import { openUserNamespaces } from "#node-agent/tasks/reconcile/user-namespaces.ts";
import { createHostShutdown, requestMoves } from "#node-agent/tasks/shutdown/host-shutdown.ts";
import { stopOnSignals } from "#node-agent/tasks/shutdown/signals.ts";
import type { SessionAccepted, TaskStatusUpdate } from "#proto/gen/dispatcher.ts";
import { NodeRole, type Task } from "#proto/gen/types.ts";
import { isEnded } from "#proto/model/task.ts";

const readConfig = (): AgentConfig => {
  const config = parseAgentConfig(process.argv.slice(2));
  if (process.getuid?.() !== 0)
    throw new TswarmError("forbidden", "the agent must run as root, because it creates namespaces and mounts");
  return config;
};

const takeFolders = (config: AgentConfig): void => {
  // Containers' users must be able to read files in /etc and to enter mount points, which this process and crun create.
  process.umask(0o022);
  mkdirSync(config.dataDir, { recursive: true, mode: 0o700 });
  mkdirSync(config.runDir, { recursive: true, mode: 0o755 });
  // Two agents would undo each other's work, and each would remove the containers that the other one is creating.
  const folders = new Map([
    [config.dataDir, "--data-dir"],
    [config.runDir, "--run-dir"],
  ]);
  for (const [folder, flag] of folders)
    if (!lockFolder(folder))
      throw fieldError("conflict", flag, `another agent is running with ${folder}`, "Stop it, or use another folder");
  claimFolders([...folders.keys()]);
};

/** Creates the parts that need no others. The last four stand between later parts that would need each other. */
const createCore = (config: AgentConfig, logger: Logger) => {
  const descriptionChanges = createTopic();
  return {
    config,
    logger,
    tasksDir: tasksDirOf(config.dataDir),
    supervisor: createSupervisor({ clock: realClock, logger, onChange: descriptionChanges.publish }),
    descriptionChanges,
    membership: createMembership(config),
    table: createTaskTable(),
    kept: openViewStore(viewPath(config.dataDir), realClock, spareViewPath(config.runDir)),
  };
};
type Core = ReturnType<typeof createCore>;

const exitDirOf = (runDir: string): string => join(runDir, "exits");

/** Opens the image store, and creates what adds images to it. */
const openImages = async ({
  config: { dataDir, runDir, cgroupParent },
  logger,
  membership,
  descriptionChanges,
}: Core) => {
  const images = await openImageStore({ dir: join(dataDir, "images"), logger });
  const registry = createRegistry({ images, credentials: join(dataDir, "registry-auth.json"), runDir, logger });
  const fetch: SupplyOptions["fetch"] = (request, signal) => dispatcherOf(membership).fetchImage(request, { signal });
  const supplyImage = createImageSupply({ images, registry, fetch, logger });
  const { copies, tags, findBase } = connectImages(dataDir, images, membership, descriptionChanges.publish, logger);
  const builder = createBuilder({
    dir: join(dataDir, "build"),
    runDir: join(runDir, "build"),
    exitDir: exitDirOf(runDir),
    cgroupParent,
    logger,
    images,
    registry,
    cluster: { findBase, supplyImage },
  });
  return { images, registry, builder, supplyImage, copies, tags };
};
type ImageParts = Awaited<ReturnType<typeof openImages>>;

/** Starts the networking, and what observes its traffic. */
const startNetwork = ({ config, logger, supervisor, descriptionChanges, membership, table, kept }: Core) => {
  const { runDir, cgroupParent, transitRange } = config;
  const resolvedNames = new Map<string, ResolvedNames>();
  const resolvedName = (taskId: string, address: string) => resolvedNames.get(taskId)?.nameOf(address);
  const nodeAddress = (): string => hostOf(membership.info().advertiseAddr);
  const denials = createDenials({
    clock: realClock,
    logger,
    view: kept.current,
    resolvedName,
    nodeAddress,
    transitRange,
    report: async (denial) => dispatcherOf(membership).reportDenial(denial),
  });
  const proxyDir = join(sharedFilesDir(runDir), "proxy");
  const proxyOptions = { proxyDir, hostname: config.hostname, logger, onChange: descriptionChanges.publish };
  const network = startNetworkParts({
    runDir,
    dataDir: config.dataDir,
    startProxy: (host, netnsPath) => startHostProxy(host, netnsPath, proxyOptions),
    logger,
    supervisor,
    pidOf: table.pidOf,
    statusOf: table.statusOf,
    hasManager: membership.hasLeader,
    denials,
    resolvedNames,
    onChange: descriptionChanges.publish,
  });
  const flowMeter = createFlowMeter({
    open: () => openFlowCounter(containerGroup(cgroupParent)),
    failedLookups: network.dnsServers.failedLookups,
    namespaceOf: network.networking.namespaceOf,
    view: kept.current,
    resolvedName,
    nodeAddress,
    transitRange,
    denials,
    clock: realClock,
  });
  watchWireGuard(descriptionChanges.publish);
  return { network, networking: network.networking, denials, flowMeter };
};
type Traffic = ReturnType<typeof startNetwork>;

const openAgentRuntime = ({ config: { dataDir, runDir, cgroupParent, reservedBytes }, logger, supervisor }: Core) => {
  const cgroups = detectCgroups();
  // If groups can't be created, the component below reports it.
  attempt(() => openJobGroup(cgroups, cgroupParent));
  const reserve = (): void => keepReserve(cgroups, `/${cgroupParent}`, join(runDir, "container-limit"), reservedBytes);
  supervisor.keep("control groups", watchLimits(cgroupParent, realClock, reserve));
  return openRuntime({
    stateDir: join(dataDir, "containers"),
    execDir: join(runDir, "exec"),
    exitDir: exitDirOf(runDir),
    cgroupParent,
    logger,
  });
};

const openAgentVolumes = ({ config: { dataDir, runDir }, logger, descriptionChanges, table, membership }: Core) => {
  const dir = join(dataDir, "volumes");
  const options = { dir, runDir, tasks: table.holders, hasEnded: table.hasEnded, logger };
  return connectVolumes(options, membership, descriptionChanges.publish);
};

const managerContactFor = ({ membership }: Core): ManagerContact =>
  createManagerContact({
    clock: realClock,
    session: membership.session,
    isOnlyManager() {
      const { role, managerAddrs } = membership.info();
      return role === NodeRole.MANAGER && managerAddrs.length <= 1;
    },
  });

/** Opens what tasks need, and adopts the tasks of the previous agent. Their loops start with the first view. */
const startTasks = async (
  core: Core,
  { images, supplyImage }: ImageParts,
  { network }: Traffic,
  health: NodeHealth,
) => {
  const { config, logger, tasksDir, supervisor, membership, table, kept } = core;
  const runtime = await openAgentRuntime(core);
  const { volumes, volumeReports } = openAgentVolumes(core);
  const userNamespaces = await openUserNamespaces(config, tasksDir);
  const managers = managerContactFor(core);
  const reports = createTopic<TaskStatusUpdate>();
  const removals = createTopic<Task>();
  const tasks = await startTaskRunner({
    table,
    managers,
    tasksDir,
    runtime,
    images,
    supplyImage,
    networking: network.networking,
    volumes,
    userNamespaces,
    sharedFiles: openSharedFiles(sharedFilesDir(config.runDir)),
    logForwarder: createLogForwarder(config.hostname, logger),
    clock: realClock,
    logger,
    supervisor,
    report(update, withinMs) {
      membership.session()?.report(update, withinMs);
      network.networking.taskChanged(update.taskId);
      void reports.publish(update);
    },
    onRemoved: removals.publish,
  });
  network.lan.onChange(tasks.addressesChanged);
  const containers = createContainerFeed(() => withoutVpnClients(kept.current()), {
    pathsOf: (id) => taskPaths(tasksDir, id),
    statusOf: tasks.statusOf,
    healthLog: tasks.healthLog,
    has: (id) => tasks.get(id) !== undefined,
  });
  for (const listener of [containers, health]) {
    reports.subscribe(listener.reported);
    removals.subscribe(listener.removed);
  }
  removals.subscribe(() => deleteRemovedImages({ images, containers }, logger));
  const meter = createMeter({ tasks, tasksDir, runtime, clock: realClock, logger });
  const vpn = new VpnClients({
    gateway: createVpnGateway(network, join(config.dataDir, "vpn-key"), logger),
    clock: realClock,
    logger,
    report: (update) => membership.session()?.report(update),
    saveView: kept.flush,
  });
  return { runtime, volumes, volumeReports, userNamespaces, managers, tasks, vpn, containers, meter };
};
type TaskParts = Awaited<ReturnType<typeof startTasks>>;

/** Updates the containers' copies of resolv.conf when the host's changes. Returns a function that stops this. */
const followHostResolvers = ({ config, logger, tasksDir }: Core): (() => void) =>
  followResolvConf({
    clock: realClock,
    logger,
    hostPath: "/etc/resolv.conf",
    seenPath: join(config.dataDir, "resolv.conf"),
    copies: () => readdirSync(tasksDir).map((id) => taskPaths(tasksDir, id).resolvConf),
  });

/** Passes each node view to the parts that act on it. */
const distributeViews = (
  { kept }: Core,
  { tasks, vpn, containers }: TaskParts,
  networking: Networking,
  floating: Floating,
) =>
  followViews(
    kept,
    (view, applied) => {
      // Not earlier, because joining a cluster starts threads.
      if (view.tasks.size > 0) optimizeLater();
      // Networking would disconnect a container that was not adopted yet.
      tasks.recover(view);
      vpn.adopt(view);
      networking.update(view, floating.update(view, applied));
      tasks.assign(withoutVpnClients(view));
      vpn.assign(view);
      containers.viewChanged();
    },
    tasks.withRecords,
  );

/** Creates what the streams of the leader and of the local socket use. */
const prepareStreams = (
  { config: { runDir }, logger, tasksDir, descriptionChanges, membership, kept }: Core,
  { images, registry, builder, supplyImage, tags }: ImageParts,
  { network, denials, flowMeter }: Traffic,
  { runtime, volumes, volumeReports, tasks, vpn, containers, meter }: TaskParts,
): StreamContext => {
  const policy = createPolicyProbing(denials, kept.current);
  const connected = network.host.inputs.tasks;
  const prober = createProber({
    tasks,
    connected,
    runDir,
    clock: realClock,
    tables: network.host.tables,
    logger,
    policy,
  });
  const tracer = createTracer({ runDir, view: kept.current, logger });
  const neededByServices = (digests: string[]) => findServiceImages(membership, digests);
  return {
    nodeId: () => membership.info().nodeId,
    logger,
    tasks,
    runtime,
    volumes,
    images,
    registry,
    doctor: withUnfilteredNotices(network.doctor, { view: kept.current, enforcer: network.host.enforcer, runtime }),
    tunnels: network.tunnels,
    vpn,
    faults: network.host.faults,
    prober,
    tracer,
    meter,
    flowMeter,
    load: {
      view: kept.current,
      meter,
      proxy: network.proxy,
      namespaceOf: network.networking.namespaceOf,
      clock: realClock,
    },
    requests: network.proxy.requests,
    disk: { images, builder, volumes, containers, tasksDir, neededByServices, tags },
    tags,
    supplyImage,
    volumeReports,
    describe: descriptionChanges.publish,
  };
};

/** Returns the pid of the first process of each running container. */
const containerPids = (tasks: TaskRunner): number[] =>
  tasks.statuses().flatMap(({ status }) => (status && status.pid > 0 && !isEnded(status.state) ? [status.pid] : []));

/** What names the containers that overload this node. */
const consumersOf = ({ config, kept, membership }: Core, { runtime, tasks }: TaskParts): PressureSources => ({
  loggedBytes: () => runtime.loggedBytes(),
  task: (id) => tasks.get(id)?.task,
  taskAt(address) {
    const ownerOf = ownersOf(kept.current(), hostOf(membership.info().advertiseAddr), config.transitRange);
    return ownerOf(addressKey(address))?.localTask;
  },
});

/** Describes this node to its networking. */
const selfOf = ({ hostname, labels, transitRange }: AgentConfig, member: Member): Omit<Self, "dataPathPort"> => ({
  nodeId: member.nodeId,
  vtep: member.address,
  ownVtep: member.ownAddress,
  hostname,
  labels: { ...labels, ...member.labels },
  managers: member.managers.map(managerAddress),
  ...(transitRange !== undefined && { transitRange }),
});

const acceptSessions = (
  { config, logger }: Core,
  networking: Networking,
  { managers, volumeReports }: TaskParts,
  { copies, tags }: ImageParts,
) => {
  const setPort = keepDataPathPort(join(config.dataDir, "data-path-port"), networking.setDataPathPort, logger);
  return ({ dataPathPort, hasImageCopies = false, hasVolumeRecords = false }: SessionAccepted): void => {
    setPort(dataPathPort);
    managers.accepted();
    copies.sessionAccepted(hasImageCopies);
    tags.sessionAccepted();
    volumeReports.sessionAccepted(hasVolumeRecords);
  };
};

/** Returns the handler of the leader's requests for streams. */
const serveStreams =
  (context: StreamContext, logger: Logger): SessionOptions["onStream"] =>
  (request, channel, sessionEnded) =>
    void serveStream(request, channel, context, sessionEnded).catch((error) =>
      logger.warn("stream failed", { stream: request.streamId, error }),
    );

const removeTasks = async ({ kept }: Core, { tasks, vpn }: TaskParts, networking: Networking): Promise<void> => {
  // Delete the view first: after a crash the agent must not start tasks that may have been replaced.
  kept.forget();
  vpn.forget();
  await tasks.removeAll();
  await networking.removeAll();
};

/** A copy of a node's disk must not use the original's keys of WireGuard. */
const forgetKeys = ({ tunnels }: NetworkParts, vpn: VpnClients): void => {
  tunnels.forgetKey();
  vpn.forget();
};

const resumeNode = async (
  node: ClusterNode,
  views: ViewFollower,
  networking: Networking,
  vpn: VpnClients,
): Promise<void> => {
  // Resolvers can't wait until the manager has read its log. Tasks do wait, because they may mount the agent's sockets.
  const saved = views.saved();
  if (saved !== undefined) {
    vpn.adopt(saved);
    networking.resumeDns({ ...saved, isSaved: true });
  }
  await node.resume();
  views.resume(node.info().state !== "inactive");
};

/** What a join waits for, so that it fails if the node's overlays would not work. */
const joinChecks = ({ membership, logger }: Core, { tunnels }: Pick<NetworkParts, "tunnels">) => ({
  tunnels,
  testOverlays: () => testJoinedOverlays(() => dispatcherOf(membership).testOverlays({}), { clock: realClock, logger }),
});

const runAgent = async (config: AgentConfig): Promise<void> => {
  takeFolders(config);
  const logger = jsonLogger(writeTo(process.stderr), config.logLevel).with({ process: "agent" });
  checkPackages(logger);
  void checkVersions(logger);
  await migrateFolders({ dataDir: config.dataDir, runDir: config.runDir, logger });
  const core = createCore(config, logger);
  const { supervisor, descriptionChanges, membership, kept } = core;
  const imageParts = await openImages(core);
  const { images } = imageParts;
  const reporting = { supervisor, clock: realClock, logger, onChange: descriptionChanges.publish };
  const health = createNodeHealth({ ...reporting, config });
  const floating = createFloating({ ...reporting, hostname: () => config.hostname });
  const traffic = startNetwork(core);
  const { network, denials, networking } = traffic;
  const taskParts = await startTasks(core, imageParts, traffic, health);
  const { runtime, volumes, userNamespaces, tasks, vpn, containers, meter } = taskParts;
  const stopFollowing = followHostResolvers(core);
  const views = distributeViews(core, taskParts, networking, floating);
  const shutdown = createHostShutdown({
    clock: realClock,
    logger,
    tasks,
    kept,
    announce: () => network.proxy.beginShutdown(),
    describe: descriptionChanges.publish,
    moveTasks: (signal) => requestMoves(membership.session(), signal),
  });
  const described = watchDescription({
    clock: realClock,
    logger,
    supervisor: { errors: () => [...supervisor.errors(), ...shutdown.errors()] },
    describe: () => ({
      ...describeNode({
        images,
        tasks,
        volumes,
        config,
        containers: containerPids(tasks),
        network,
        health,
        userNamespaces,
      }),
      floating: floating.status(),
    }),
    onChange: () => membership.session()?.describe(),
  });
  const streams = prepareStreams(core, imageParts, traffic, taskParts);
  const node = createClusterNode({
    config,
    membership,
    clock: realClock,
    random: systemRandom,
    logger,
    supervisor,
    session: {
      description: async () => described.description(),
      statuses: () => [...tasks.statuses(), ...vpn.statuses()],
      onAccepted: acceptSessions(core, networking, taskParts, imageParts),
      onAssignments: views.apply,
      witness: new Witness(realClock, network.peerWatch),
      onStream: serveStreams(streams, logger),
      onCopy: () => network.tunnels.yieldKey(),
    },
    onMember: (member) => networking.setSelf(selfOf(config, member)),
    ...joinChecks(core, network),
    onOtherHost: () => forgetKeys(network, vpn),
    onAccess: floating.setAccess,
    removeTasks: () => removeTasks(core, taskParts, networking),
  });
  if (config.removeContainers)
    return removeTasks(core, taskParts, networking).then(() => runtime.teardown().then(() => process.exit(0)));
  descriptionChanges.subscribe(described.changed);
  const stopWatchingRoutes = watchLargeRoutes(null, described.changed);
  supervisor.keep("usage history", meter.keepHistory);

  await resumeNode(node, views, networking, vpn);
  health.start({ ...imageParts, node, containers, host: network.host, consumers: consumersOf(core, taskParts) });

  const local = {
    node,
    ...imageParts,
    volumes,
    tasks,
    containers,
    networking,
    streams,
    disk: streams.disk,
    description: async () => described.latest(),
    imagesReported: () => imageParts.copies.reported(),
    dataDir: config.dataDir,
    logger,
  };
  const metrics = { node, tasks, meter, network, denials, supervisor, health, floating };
  const stopServing = await serveClients(config, local, metrics, supervisor);
  void runtime.remountSockets(config.runDir);
  flushCompileCache();
  collectStartGarbage(realClock);
  logger.info("agent ready", { socket: config.socket, pid: process.pid });

  stopOnSignals(realClock, logger, shutdown.run, async () => {
    for (const stop of [stopServing, described.stop, stopWatchingRoutes, health.stop, stopFollowing]) stop();
    await floating.stop();
    await node.stop();
    tasks.close();
    vpn.stop();
    await network.stop();
    kept.flush();
  });
};

/** Its own exit code tells this answer from an agent that can't run, which is a reason to go back. */
const reportDowngrade = async ({ dataDir }: AgentConfig): Promise<never> => {
  const obstacle = await downgradeObstacle(join(dataDir, "volumes"));
  if (obstacle !== undefined) process.stdout.write(`${obstacle}\n`);
  process.exit(obstacle === undefined ? 0 : 3);
};

const main = async (): Promise<void> => {
  forbidCoreDumps();
  lockCode();
  reuseMemoryInHeavyTraffic();
  const config = readConfig();
  await (config.checkDowngrade ? reportDowngrade(config) : runAgent(config));
};

main().catch((error) => {
  const { code, message } = TswarmError.from(error);
  process.stderr.write(`tswarm-agent: ${message}\n`);
  // The stack is only useful for internal errors. Users can resolve the others.
  if (code === "internal") process.stderr.write(`${(error as Error).stack ?? ""}\n`);
  process.exit(1);
});
