// The Control API, which the leader answers. Reads wait for a read barrier and are linearizable; writes go through the
// replicated log.

import type { Clock } from "#base/clock.ts";
import { fieldError } from "#base/errors.ts";
import { certificateDigest } from "#base/node/pki.ts";
import type { Random } from "#base/random.ts";
import { forEachInSteps, type Steps } from "#base/steps.ts";
import { newUnlockKey } from "#base/unlock-key.ts";
import { askContainer, streamAttach } from "#control-plane/api/attach.ts";
import { rotateCa, viewCa } from "#control-plane/api/ca.ts";
import { streamDisk } from "#control-plane/api/disk.ts";
import { streamDoctor } from "#control-plane/api/doctor.ts";
import { streamEvents } from "#control-plane/api/events.ts";
import { streamExec } from "#control-plane/api/exec.ts";
import { streamFiles } from "#control-plane/api/files.ts";
import { findImage } from "#control-plane/api/find-image.ts";
import { streamFlows } from "#control-plane/api/flows.ts";
import { followService } from "#control-plane/api/follow-service.ts";
import { streamLogs } from "#control-plane/api/logs.ts";
import { refuseLostSettings, replacedByStack } from "#control-plane/api/lost-settings.ts";
import { hasPortOnAddress, refreshListeners } from "#control-plane/api/new-ports.ts";
import { streamProbes } from "#control-plane/api/probe.ts";
import { type ResolveOptions, resolveImages, withKnownImage } from "#control-plane/api/resolve-images.ts";
import { checkPlan, planOf } from "#control-plane/api/stack-plan.ts";
import { writeStart } from "#control-plane/api/start-container.ts";
import { streamStats } from "#control-plane/api/stats.ts";
import { createVolume, listVolumes, removeVolume } from "#control-plane/api/volumes.ts";
import { watchState } from "#control-plane/api/watch.ts";
import { withoutSecrets } from "#control-plane/api/without-secrets.ts";
import type { Dispatcher } from "#control-plane/dispatcher/dispatcher.ts";
import { issuingCa } from "#control-plane/identity/issuing-ca.ts";
import type { ReplicatedLog } from "#control-plane/log/log.ts";
import { allowMissingImages, imageWarnings } from "#control-plane/operations/images.ts";
import * as ops from "#control-plane/operations/index.ts";
import { volumeWarnings } from "#control-plane/operations/volume-warnings.ts";
import { rolloutOf } from "#control-plane/orchestrator/rollout.ts";
import { isSuspended } from "#control-plane/orchestrator/slot.ts";
import type { ReplicatedState } from "#control-plane/replicated/replicated-state.ts";
import { checkManagerAddress } from "#control-plane/reports/node-report.ts";
import { conflictText, routeConflicts } from "#control-plane/reports/route-conflicts.ts";
import { reservedBy } from "#control-plane/scheduler/candidate.ts";
import type { FileKind, ReadTx, TableName, Tables, Tx, WriteContext } from "#control-plane/state/types.ts";
import {
  type ClusterView,
  ControlDefinition,
  type CreateServiceRequest,
  type DeployStackRequest,
  type DeployStackResponse,
  type NodeView,
  ResolveImage,
} from "#proto/gen/control.ts";
import { type ContainerSpec, type Network, type Node, type Service, type Task, TaskState } from "#proto/gen/types.ts";
import { newJoinToken } from "#proto/model/join-token.ts";
import { nodeName, objectName, specName } from "#proto/model/object-names.ts";
import { withDigests } from "#proto/model/used-images.ts";
import type { Handlers, RpcContext } from "#proto/rpc/server.ts";
import type { SpecName } from "#proto/versions.ts";

export type ControlOptions = {
  readonly clock: Clock;
  readonly random: Random;
  readonly replicated: ReplicatedState;
  readonly log: ReplicatedLog;
  readonly dispatcher: Pick<Dispatcher, "broker" | "caughtUp" | "prefetch">;
};

/**
 * For operations that rely on objects which they only read, because the store detects no conflicts with those. Services
 * and containers refer to networks, which could be removed at the same time, and depend on settings of the cluster. A new
 * subnet must not overlap those of other networks. And while one manager is demoted, another one must remain. These
 * operations run without concurrent writes.
 */
const ALONE = { alone: true };

const kindOf = (secret: boolean): FileKind => (secret ? "secret" : "config");

/** Rebalancing writes this many tasks at once. A leader that is busy for half a second is replaced. */
const MOST_MOVES = 250;

/** Maximum time that connecting or disconnecting a network waits for the node to change the interfaces. */
const INTERFACE_TIMEOUT_MS = 5_000;

/** The handlers for the calls of one user, who is named in the events of their changes. */
const handlersFor = (
  { replicated, log, dispatcher, clock, random }: ControlOptions,
  { user = "", clientVersion, peer: caller }: RpcContext,
): Handlers<ControlDefinition> => {
  const { state } = replicated;
  const write: ReplicatedState["write"] = (operation, how) => replicated.write(operation, { ...how, user });
  const { broker } = dispatcher;

  /** A linearizable read: it sees everything that was committed before this call. */
  const read = async <T>(from: (state: ReadTx) => T): Promise<T> => {
    await log.readBarrier();
    return from(state);
  };

  /** The stored object after a write, which includes its new version. */
  const current = <T extends TableName>(table: T, object: Tables[T]): Tables[T] =>
    state.get(table, object.id) ?? object;

  /** Must be called in the transaction that replaces the spec. */
  const keepSettings = (type: SpecName, object: string, stored: unknown, sent: unknown): void =>
    refuseLostSettings(clientVersion, [{ type, object, stored, sent }]);

  const nodeView = (node: Node): NodeView => {
    const member = log.status().members.find((m) => m.nodeId === node.id);
    const managerReachability = member?.reachable ? "reachable" : "unreachable";
    return {
      node: member ? { ...node, manager: { raftId: member.raftId, addr: member.addr } } : node,
      reachability: member === undefined ? "" : managerReachability,
      leader: member?.leader ?? false,
      reserved: reservedBy(state.tasksOfNode(node.id)),
    };
  };

  const routeWarnings = (network: Network): string[] =>
    routeConflicts(network, state.all("node"), state.all("network")).map(conflictText);

  const answersFor = (containers: readonly (ContainerSpec | undefined)[], options: Partial<ResolveOptions>) =>
    resolveImages(state, broker, containers, {
      nodeId: log.status().members.find((member) => member.leader)?.nodeId ?? "",
      userNodeId: caller?.nodeId,
      ...options,
    });

  /** Looks up the images of a service that is created or updated. */
  const findServiceImages = async (
    container: ContainerSpec | undefined,
    request: CreateServiceRequest,
    before?: ContainerSpec,
  ) => {
    const answers = await answersFor([container], {
      isOff: request.noResolveImage,
      auths: request.registryAuth?.items,
    });
    return request.allowMissingImage
      ? allowMissingImages(state, container, answers, before)
      : { answers, warnings: [] };
  };

  /** Looks up the images of a stack. Returns a function that writes the deployment, for `deployStack` and plans. */
  const prepareStack = async (request: DeployStackRequest) => {
    const { resolveImage, registryAuth } = request;
    const auths = registryAuth?.items;
    const keepsDigests = resolveImage === ResolveImage.RESOLVE_CHANGED;
    const known = request.services.map((spec) => withKnownImage(state, spec, keepsDigests));
    const containers = known.map(({ task }) => task?.container);
    const answers = await answersFor(containers, { isOff: resolveImage === ResolveImage.RESOLVE_NEVER, auths });
    await refreshListeners(state, broker, clock, known);
    return function* (tx: Tx, ctx: WriteContext): Steps<DeployStackResponse> {
      const services = known.map((spec) => ops.withRegistryAuth(tx, ctx, spec, auths));
      refuseLostSettings(clientVersion, replacedByStack(tx, { networks: request.networks, services }));
      const plan = planOf(request, yield* ops.deployStack(tx, ctx, { ...request, services, answers }));
      checkPlan(request, plan);
      const warnings = new Set<string>();
      yield* forEachInSteps(services, (spec) => {
        const stored = tx.serviceByName(specName(spec))!.spec!;
        for (const warning of imageWarnings(tx, stored.task!.container!, answers)) warnings.add(warning);
        for (const warning of volumeWarnings(tx, stored)) warnings.add(warning);
      });
      return { ...plan, warnings: [...warnings] };
    };
  };

  const freshToken = (tx: ReadTx): string =>
    newJoinToken(certificateDigest(issuingCa(tx.cluster()!).certificatePem), random);

  const now = (): number => replicated.context().now;

  /**
   * Several nodes can have a container with the same name. The name then means that of the node on which the user works.
   */
  const idOnOwnNode = (ref: string, { peer }: RpcContext): string =>
    state.containersByName(ref).length > 1 ? ops.resolveTask(state, ref, peer?.nodeId).id : ref;
  const onOwnNode = <R extends { readonly ref: string }>(request: R, context: RpcContext): R => ({
    ...request,
    ref: idOnOwnNode(request.ref, context),
  });

  /** Two containers that start at the same time could get the same port of their node. */
  const howToStart = (ref: string) => {
    const [task] = [state.get("task", ref) ?? state.containersByName(ref)].flat();
    return task?.requestedPorts.length === 0 ? {} : ALONE;
  };
  const beginRun = (ref: string, start: (tx: Tx, ctx: WriteContext) => Tables["task"]) =>
    writeStart((operation) => write(operation, howToStart(ref)), ref, start);

  const serviceView = (tx: ReadTx, service: Service) => {
    const tasks = tx.tasksOfService(service.id);
    const rollout = rolloutOf({ tx, service }, tasks, now());
    const desired = service.pendingDelete ? 0 : service.spec?.maxConcurrent || rollout.desired;
    const running = tasks.filter((task) => isRunning(task) && !isSuspended(tx, task)).length;
    return { service, running, desired, rollout: { ...rollout, slots: [] } };
  };

  return {
    listNodes: ({ filters }) => read((tx) => ({ nodes: ops.selectNodes(tx, filters).map(nodeView) })),
    getNode: ({ ref }) => read((tx) => ({ node: nodeView(ops.resolveNode(tx, ref)) })),
    async updateNode(request) {
      const { value } = await write((tx, ctx) => {
        const node = ops.resolveNode(tx, request.id);
        keepSettings("NodeSpec", `node ${nodeName(node)}`, node.spec, request.spec);
        return ops.updateNode(tx, ctx, request);
      }, ALONE);
      return { node: current("node", value) };
    },
    async removeNode({ ref, force }) {
      const members = log.status().members.map(({ nodeId }) => nodeId);
      await write((tx, ctx) => ops.removeNode(tx, ctx, { ref, force, members }), ALONE);
      return {};
    },

    async createNetwork({ spec }) {
      const { value } = await write((tx, ctx) => ops.createNetwork(tx, ctx, { spec }), ALONE);
      return { network: current("network", value), warnings: routeWarnings(value) };
    },
    getNetwork: ({ ref }) => read((tx) => ({ view: ops.viewNetwork(tx, ops.resolveNetwork(tx, ref)) })),
    listNetworks: ({ filters }) => read((tx) => ({ networks: ops.selectNetworks(tx, filters) })),
    async removeNetwork(request) {
      const { value } = await write((tx, ctx) => ops.removeNetwork(tx, ctx, request), ALONE);
      return { id: value.id };
    },

    async updateNetwork(request) {
      const { value } = await write((tx, ctx) => {
        const network = ops.resolveNetwork(tx, request.id);
        keepSettings("NetworkSpec", `network ${objectName(network)}`, network.spec, request.spec);
        return ops.updateNetwork(tx, ctx, request);
      }, ALONE);
      return { network: current("network", value), warnings: routeWarnings(value) };
    },
    async pruneNetworks(request) {
      const { value } = await write((tx, ctx) => ops.pruneNetworks(tx, ctx, request), ALONE);
      return { removed: value };
    },
    async rekeyNetworks() {
      const { value } = await write((tx, ctx) => ops.beginRekey(tx, ctx));
      return { encryption: value.encryption };
    },
    async connectNetwork(given, context) {
      const request = { ...given, task: idOnOwnNode(given.task, context) };
      const { value } = await write((tx, ctx) => ops.connectNetwork(tx, ctx, request));
      await dispatcher.caughtUp(value.nodeId, INTERFACE_TIMEOUT_MS);
      return { task: current("task", value) };
    },
    async disconnectNetwork(given, context) {
      const request = { ...given, task: idOnOwnNode(given.task, context) };
      const { value } = await write((tx, ctx) => ops.disconnectNetwork(tx, ctx, request));
      await dispatcher.caughtUp(value.nodeId, INTERFACE_TIMEOUT_MS);
      return { task: current("task", value) };
    },

    async runContainer(request, { peer }) {
      const runsOn = request.node === "" ? "" : ops.resolveNode(state, request.node).id;
      // A worker asks the registry itself. It must not use the leader's credentials and network.
      const byWorker = peer?.role === "worker";
      const asking = byWorker ? { nodeId: peer.nodeId } : {};
      const answers = await answersFor([request.spec?.container], { runsOn, ...asking });
      const how = request.ports.length > 0 ? ALONE : {};
      const { value } = await write((tx, ctx) => ops.runContainer(tx, ctx, { ...request, byWorker }, answers), how);
      const discarded = ops.discardWarnings(request.spec!.container!, value.spec!.container!);
      return { task: current("task", value), warnings: [...discarded, ...ops.containerWarnings(state, value)] };
    },
    async startContainer(given, context) {
      const request = onOwnNode(given, context);
      const value = await beginRun(request.ref, (tx, ctx) => ops.startContainer(tx, ctx, request));
      return { task: current("task", value) };
    },
    async stopContainer(given, context) {
      const request = onOwnNode(given, context);
      const { value } = await write((tx, ctx) => ops.stopContainer(tx, ctx, request));
      return { task: current("task", value) };
    },
    async restartContainer(given, context) {
      const request = onOwnNode(given, context);
      const value = await beginRun(request.ref, (tx, ctx) => ops.restartContainer(tx, ctx, request));
      return { task: current("task", value) };
    },
    async updateContainer(given, context) {
      const request = onOwnNode(given, context);
      const { value } = await write((tx, ctx) => ops.updateContainer(tx, ctx, request));
      return { task: current("task", value), warnings: ops.discardWarnings(request, value.spec!.container!) };
    },
    async killContainer(request) {
      await askContainer(state, broker, request.ref, { $case: "kill", value: request });
      return {};
    },
    async pauseContainer(request) {
      await askContainer(state, broker, request.ref, { $case: "pause", value: request });
      return {};
    },
    async processes(request) {
      const answer = await askContainer(state, broker, request.ref, { $case: "processes", value: request });
      return answer?.$case === "processes" ? answer.value : { titles: [], processes: [] };
    },
    async removeContainer(request, context) {
      const { value } = await write((tx, ctx) => ops.removeContainer(tx, ctx, onOwnNode(request, context)));
      return { id: value.id };
    },

    async createService(request) {
      const { spec, registryAuth } = request;
      const container = spec?.task?.container;
      const auths = registryAuth?.items;
      const unpinned = container && withDigests(container, () => "");
      const { answers, warnings } = await findServiceImages(unpinned, request);
      await refreshListeners(state, broker, clock, [spec]);
      const { value } = await write(
        (tx, ctx) => ops.createService(tx, ctx, { spec: ops.withRegistryAuth(tx, ctx, spec, auths), answers }),
        { alone: hasPortOnAddress(spec) },
      );
      warnings.push(...ops.serviceWarnings(state, value, answers));
      return { service: current("service", value), warnings };
    },
    getService: ({ ref }) => read((tx) => ({ service: ops.resolveService(tx, ref) })),
    listServices: ({ filters }) =>
      read((tx) => ({ services: ops.selectServices(tx, filters).map((s) => serviceView(tx, s)) })),
    async updateService(request) {
      const container = request.rollback ? undefined : request.spec?.task?.container;
      const auths = request.registryAuth?.items;
      const before = state.get("service", request.id)?.spec?.task?.container;
      const { answers, warnings } = await findServiceImages(container, request, before);
      await refreshListeners(state, broker, clock, [request.spec]);
      const update = (tx: Tx, ctx: WriteContext) => {
        const spec = ops.withRegistryAuth(tx, ctx, request.spec, auths);
        const service = ops.resolveService(tx, request.id);
        if (!request.rollback) keepSettings("ServiceSpec", `service ${objectName(service)}`, service.spec, spec);
        return ops.updateService(tx, ctx, { ...request, spec, answers });
      };
      const { value } = await write(update, { alone: request.rollback || hasPortOnAddress(request.spec) });
      warnings.push(...ops.serviceWarnings(state, value, answers));
      return { service: current("service", value), warnings };
    },
    async removeService({ ref }) {
      const { value } = await write((tx, ctx) => ops.removeService(tx, ctx, { ref }));
      return { id: value.id };
    },

    async *followService(request, context) {
      await log.readBarrier();
      yield* followService(state, request, context, now);
    },

    async findImage(request, context) {
      await log.readBarrier();
      return findImage(state, dispatcher.prefetch, request, context);
    },

    listTasks: ({ filters }) => read((tx) => ({ tasks: ops.selectTasks(tx, filters) })),
    getTask: (request, context) => read((tx) => ({ task: ops.resolveTask(tx, onOwnNode(request, context).ref) })),

    async createFile({ spec }) {
      const { value } = await write((tx, ctx) => ops.createFile(tx, ctx, { spec }));
      return { file: ops.withoutData(current("file", value)) };
    },
    getFile: ({ secret, ref }) =>
      read((tx) => {
        const file = ops.resolveFile(tx, kindOf(secret), ref);
        return { file: secret ? ops.withoutData(file) : file, services: ops.usersOf(tx, file.id).map(objectName) };
      }),
    listFiles: ({ secret, filters }) =>
      read((tx) => ({ files: ops.selectFiles(tx, kindOf(secret), filters).map(ops.withoutData) })),
    async updateFile(request) {
      const { value } = await write((tx, ctx) => ops.updateFile(tx, ctx, request));
      return { file: ops.withoutData(current("file", value)) };
    },
    async removeFile({ secret, ref }) {
      await write((tx) => ops.removeFile(tx, { kind: kindOf(secret), ref }), ALONE);
      return {};
    },
    async rotateFile({ secret, ref, data }) {
      const request = { kind: kindOf(secret), ref, data };
      const { value } = await replicated.writeInSteps((tx, ctx) => ops.rotateFile(tx, ctx, request), { user });
      return { file: ops.withoutData(current("file", value.file)), services: value.services };
    },

    listVolumes: (request) => listVolumes(state, broker, request),
    createVolume: (request) => createVolume(state, broker, request),
    removeVolume: (request) => removeVolume(state, broker, request),

    async deployStack(request) {
      const { value } = await replicated.writeInSteps(await prepareStack(request), { user });
      return value;
    },
    async planStack(request) {
      const { value } = await replicated.writeInSteps(await prepareStack(request), { isPlan: true });
      return value;
    },
    async rollBackStack(request) {
      const { value } = await replicated.writeInSteps((tx, ctx) => ops.rollBackStack(tx, ctx, request), { user });
      return value;
    },
    async removeStack({ name }) {
      // All removed objects together may be larger than any request that has created them.
      const how = { isDivisible: true, user };
      const { value } = await replicated.writeInSteps((tx, ctx) => ops.removeStack(tx, ctx, { name }), how);
      return { actions: value };
    },

    getCluster: () =>
      read((tx) => {
        const { term, commit, applied, members } = log.status();
        const cluster = tx.cluster();
        const view: ClusterView = {
          cluster: cluster && withoutSecrets(cluster),
          members: [...members],
          term,
          commit,
          applied,
          leaderNodeId: members.find((m) => m.leader)?.nodeId ?? "",
        };
        return { view };
      }),
    async rebalanceCluster({ plan }) {
      const { moves, answer } = await read((tx) => ops.rebalance(tx, now()));
      for (let i = 0; i < moves.length && !plan; i += MOST_MOVES)
        await write((tx) => ops.beginMoves(tx, moves.slice(i, i + MOST_MOVES)));
      return answer;
    },
    async getJoinTokens({ rotateWorker, rotateManager }) {
      if (rotateWorker || rotateManager)
        await write((tx, ctx) =>
          ops.rotateTokens(tx, ctx, {
            ...(rotateWorker ? { worker: freshToken(tx) } : {}),
            ...(rotateManager ? { manager: freshToken(tx) } : {}),
          }),
        );
      // A barrier after the write could fail with `not_leader`, and the client would rotate again.
      else await log.readBarrier();
      const cluster = state.cluster()!;
      if (cluster.private)
        throw fieldError("conflict", "cluster", "it is private", "Open it with `tsctl cluster init`");
      return {
        worker: cluster.joinTokenWorker,
        manager: cluster.joinTokenManager,
        managerAddrs: log.status().members.map((m) => m.addr),
      };
    },

    async updateCluster({ version, spec }) {
      const freshKey = newUnlockKey(random);
      const { value } = await write((tx, ctx) => {
        keepSettings("ClusterSpec", "cluster", tx.cluster()?.spec, spec);
        return ops.updateCluster(tx, ctx, { version, spec, freshKey });
      }, ALONE);
      const unlockKey = value.unlockKey === freshKey ? freshKey : "";
      return { cluster: withoutSecrets(current("cluster", value)), unlockKey };
    },
    async openCluster({ spec }) {
      const freshKey = newUnlockKey(random);
      const { value } = await write((tx, ctx) => ops.openCluster(tx, ctx, { spec, freshKey }), ALONE);
      return { unlockKey: value.unlockKey };
    },
    async closeCluster() {
      await write((tx, ctx) => ops.closeCluster(tx, ctx, { worker: freshToken(tx), manager: freshToken(tx) }), ALONE);
      return {};
    },
    async getUnlockKey({ rotate }) {
      if (rotate) await write((tx, ctx) => ops.rotateUnlockKey(tx, ctx, newUnlockKey(random)));
      else await log.readBarrier();
      return { unlockKey: state.cluster()?.unlockKey ?? "" };
    },

    async createViewer({ viewer }) {
      await write((tx, ctx) => ops.createViewer(tx, ctx, viewer));
      return {};
    },
    async removeViewer({ name }) {
      await write((tx, ctx) => ops.removeViewer(tx, ctx, name));
      return {};
    },

    async getCa({ rotate }) {
      if (rotate) await rotateCa(replicated, random);
      else await log.readBarrier();
      return viewCa(state);
    },

    async moveManager({ addr }, { peer }) {
      const { members } = log.status();
      const member = members.find((m) => m.nodeId === peer?.nodeId);
      if (member === undefined)
        throw fieldError(
          "not_found",
          "node",
          "the caller is not a manager",
          "Only a manager can change its own address",
        );
      await log.addMember(member.nodeId, checkManagerAddress(member.nodeId, addr, members));
      return {};
    },

    watch: (request, context) => watchState(state, request, context),
    async *events(request, context) {
      await log.readBarrier();
      yield* streamEvents(replicated.events, request, context);
    },
    logs: (request, context) => streamLogs(state, broker, clock, request, context),
    exec: (inputs, context) => streamExec(state, broker, inputs, context),
    files: (inputs, context) => streamFiles(state, broker, inputs, context),
    attach: (inputs, context) => streamAttach(state, broker, inputs, context),
    doctor: (request, context) => streamDoctor(state, broker, request, context),
    probe: (request, context) => streamProbes(state, broker, clock, request, context),
    disk: (request, context) => streamDisk(state, broker, request, context),
    stats: (request, context) => streamStats(state, broker, request, context),
    flows: (request, context) => streamFlows(state, broker, clock, request, context),
  };
};

/** The handlers of the Control API. They must only be called on the leader. */
export const createControlService = (options: ControlOptions): Handlers<ControlDefinition> =>
  Object.fromEntries(
    Object.keys(ControlDefinition.methods).map((name) => [
      name,
      (request: unknown, context: RpcContext) => {
        const handlers = handlersFor(options, context) as unknown as Readonly<Record<string, Handler>>;
        return handlers[name]!(request, context);
      },
    ]),
  ) as unknown as Handlers<ControlDefinition>;

type Handler = (request: unknown, context: RpcContext) => unknown;

const isRunning = (task: Task): boolean =>
  task.status?.state === TaskState.TASK_RUNNING && task.desiredState === TaskState.TASK_RUNNING;
