// A simulated manager: a disk that persists, and a process that crashes and starts again. The process consists of the
// same parts as in control-plane/manager/main.ts.

import { newId } from "#base/ids.ts";
import type { Random } from "#base/random.ts";
import { createUserServices } from "#control-plane/api/access/user-services.ts";
import { createControlService } from "#control-plane/api/control/control-service.ts";
import { managersOnly, nodesOnly } from "#control-plane/api/control/guards.ts";
import { createStateAccess } from "#control-plane/api/control/handlers/state-access.ts";
import { createQuorumService } from "#control-plane/api/quorum/quorum-service.ts";
import { followReleases } from "#control-plane/controllers/follow-releases.ts";
import { followUpgrade } from "#control-plane/controllers/follow-upgrade.ts";
import { followImages } from "#control-plane/controllers/image-upkeep.ts";
import { createLeaderLoop } from "#control-plane/controllers/leader-loop.ts";
import { followRemovedNodes } from "#control-plane/controllers/removed-nodes.ts";
import { followTraffic } from "#control-plane/controllers/traffic/follow-traffic.ts";
import { findLeader } from "#control-plane/manager/find-leader.ts";
import { managerMembership } from "#control-plane/manager/membership.ts";
import { ownAgentHandlers } from "#control-plane/manager/own-agent.ts";
import { expireRegistrations } from "#control-plane/manager/registrations.ts";
import { createDispatcher } from "#control-plane/nodes/dispatcher/dispatcher.ts";
import { presentPeer } from "#control-plane/nodes/identity/present-peer.ts";
import { createRefusals } from "#control-plane/nodes/identity/refusals.ts";
import { initCluster, registerNode } from "#control-plane/operations/index.ts";
import { createState } from "#control-plane/state/state.ts";
import { followLeadership, type Leadership } from "#control-plane/store/leadership.ts";
import type { StateMachine } from "#control-plane/store/log/log.ts";
import type { InitialMembers } from "#control-plane/store/log/raft/member-files.ts";
import { openRaftLog, type RaftLog } from "#control-plane/store/log/raft/raft-log.ts";
import { testKeys } from "#control-plane/store/log/raft/testing/keys.ts";
import { createReplicatedState, type ReplicatedState } from "#control-plane/store/replicated-state.ts";
import { createNodeAccess } from "#control-plane/volumes/node-access.ts";
import { beginRestore, cancelRestores } from "#control-plane/volumes/restore/begin.ts";
import { followVolumes } from "#control-plane/volumes/runner.ts";
import { ControlDefinition } from "#proto/gen/control.ts";
import { DispatcherDefinition } from "#proto/gen/dispatcher.ts";
import { NodeLocalDefinition } from "#proto/gen/node.ts";
import { QuorumDefinition } from "#proto/gen/quorum.ts";
import { ClusterSpec } from "#proto/gen/types.ts";
import { addService, type Handlers, type Peer } from "#proto/rpc/server.ts";
import type { Decisions } from "#test-cluster/simulators/control-plane/budget/decisions.ts";
import {
  type Caller,
  collectMethods,
  type Listener,
  type SimNet,
} from "#test-cluster/simulators/control-plane/grpc.ts";
import { type RaftEnd, raftTransport } from "#test-cluster/simulators/control-plane/raft-transport.ts";
import { clockOf, loggerOf, newActor, type World } from "#test-cluster/simulators/control-plane/world.ts";
import { between, fork } from "#test-cluster/simulators/kit/draw.ts";
import type { Actor } from "#test-cluster/simulators/kit/event-heap.ts";
import { SimDisk } from "#test-cluster/simulators/kit/sim-disk.ts";

export const CLUSTER = "simulated";
/** As in manager/main.ts: a call forwarded to an unreachable host ends after twice this time. */
const KEEPALIVE_MS = 1_000;
const HANGING_DISK_LOOK_MS = 50;

/** One run of the manager's process, from its start to its crash. */
export type ManagerInstance = {
  readonly manager: SimManager;
  readonly actor: Actor;
  readonly replicated: ReplicatedState;
  log: RaftLog | undefined;
  leadership: Leadership | undefined;
};

export type ManagerEnvironment = {
  readonly world: World;
  readonly net: SimNet;
  readonly decisions: Decisions;
  readonly ends: Map<number, RaftEnd>;
  /** The nodes to register when the cluster is created. */
  readonly firstNodes: readonly Parameters<typeof registerNode>[2][];
  /** Wraps the state machine, to see what each manager applies. */
  readonly watch: (instance: ManagerInstance, machine: StateMachine) => StateMachine;
};

export const managerAddress = (host: string): string => `${host}:2377`;
/** The simulated address of a manager's Unix socket. */
export const localAddress = (host: string): string => `${host}:local`;
export const agentAddress = (host: string): string => `${host}:agent`;

export class SimManager {
  readonly raftId: number;
  readonly host: string;
  readonly nodeId: string;
  instance: ManagerInstance | undefined;
  removed = false;
  /** The number of active faults that make its disk hang. */
  diskHangs = 0;
  readonly #environment: ManagerEnvironment;
  readonly #beginning: InitialMembers;
  readonly #random: Random;
  readonly #disk: SimDisk;
  #instances = 0;
  #skewMs: number;

  constructor(
    raftId: number,
    host: string,
    nodeId: string,
    beginning: InitialMembers,
    environment: ManagerEnvironment,
  ) {
    this.raftId = raftId;
    this.host = host;
    this.nodeId = nodeId;
    this.#beginning = beginning;
    this.#environment = environment;
    this.#random = fork(environment.world.random);
    this.#disk = new SimDisk(fork(this.#random));
    this.#skewMs = between(this.#random, -1, 1) * environment.world.mix.managerSkewMs;
  }

  get alive(): boolean {
    return this.instance?.actor.dead === false;
  }

  get leading(): boolean {
    return this.alive && this.instance!.leadership?.leading() === true;
  }

  start(): void {
    const { world, watch } = this.#environment;
    const actor = newActor(`${this.host}/manager.${++this.#instances}`);
    const clock = clockOf(world, actor, () => this.#skewMs);
    const random = fork(this.#random);
    const replicated = createReplicatedState(createState(), clock, random);
    const instance: ManagerInstance = { manager: this, actor, replicated, log: undefined, leadership: undefined };
    this.instance = instance;
    world.note(`${actor.name} starts`);
    world.time.after(0, actor, () => {
      this.#open(instance, watch(instance, replicated.machine), random).catch((error) => {
        if (!actor.dead) world.violate("a manager starts", `${actor.name}: ${(error as Error).stack ?? error}`);
      });
    });
  }

  async #open(instance: ManagerInstance, stateMachine: StateMachine, random: Random): Promise<void> {
    const { world, net, ends, decisions } = this.#environment;
    const { time, mix } = world;
    const { actor, replicated } = instance;
    const clock = clockOf(world, actor, () => this.#skewMs);
    const logger = loggerOf(world, actor);
    const beforeChange = () => {
      if (actor.dead) throw new Error("this process is dead");
    };
    const log = await openRaftLog({
      dir: "/member",
      raftId: this.raftId,
      clusterId: CLUSTER,
      keys: testKeys(random.int(2 ** 31)),
      initialMembers: this.#beginning,
      stateMachine,
      transport: (raft) => {
        const end: RaftEnd = { host: this.host, actor, raft };
        ends.set(this.raftId, end);
        return raftTransport(world, ends, end);
      },
      clock,
      random: fork(random),
      logger,
      snapshotEvery: mix.snapshotEvery,
      keepEntries: mix.keepEntries,
      segmentBytes: mix.segmentBytes,
      disk: this.#disk.mount({
        wait: async (ms) => {
          await time.wait(ms, actor);
          while (this.diskHangs > 0) await time.wait(HANGING_DISK_LOOK_MS, actor);
        },
        syncMs: () => mix.syncMs * between(random, 0.5, 1.5),
        beforeChange,
      }),
      onFatal: (error) => world.violate("a manager keeps running", `${actor.name}: ${(error as Error).stack ?? error}`),
      onRemoved: () => {
        this.removed = true;
        this.crash("was removed");
      },
    });
    instance.log = log;
    replicated.attach(log);
    const refusals = createRefusals(clock, logger);
    const dispatcher = createDispatcher({
      replicated,
      clock,
      logger,
      newId: () => newId(random),
      managers: () => log.status().members.map(({ nodeId, addr, leader }) => ({ nodeId, addr, leader })),
      leaderAddr: () => instance.leadership?.leaderAddr() ?? "",
      refusals,
    });
    const leadership = followLeadership(
      log,
      [
        { start: () => this.#bootstrap(replicated), stop: () => {} },
        followUpgrade({ replicated, clock, logger }),
        createLeaderLoop({ replicated: decisions.observe(replicated), prefetch: dispatcher.prefetch, clock, logger }),
        dispatcher,
        managerMembership({ log, state: replicated.state, dispatcher, clock, logger }),
        expireRegistrations({ log, replicated, clock, logger }),
        followReleases({ replicated, clock, logger }),
        followTraffic({ replicated, broker: dispatcher.broker, clock, logger }),
        followRemovedNodes({ replicated, clock, logger }),
        followImages({ replicated, dispatcher, clock, logger }),
        followVolumes({
          replicated,
          access: createNodeAccess(replicated.state, async (own) => own),
          prefetch: dispatcher.prefetch,
          broker: dispatcher.broker,
          log,
          clock,
          logger,
        }),
      ],
      clock,
      logger,
    );
    instance.leadership = leadership;
    const peer: Peer = { nodeId: this.nodeId, clusterId: CLUSTER, role: "manager" };
    const caller: Caller = { host: this.host, actor, peer };
    const elsewhere = () =>
      findLeader({
        leadership,
        own: managerAddress(this.host),
        dial: (address) => net.dial(caller, address, KEEPALIVE_MS),
        connected: (channel, ms) => net.connected(caller, channel, ms),
        clock,
      });
    const { writeAlone } = createStateAccess(replicated, log);
    const control: Handlers<ControlDefinition> = {
      ...createControlService({ replicated, log, dispatcher, clock, random }),
      // The real handler asks restic for the snapshots.
      restoreVolume: (request, call) =>
        writeAlone(call, (tx, ctx) => ({
          restores: request.cancel
            ? cancelRestores(tx, ctx, request)
            : [beginRestore(tx, ctx, request, world.snapshots)],
        })),
    };
    const listen = (address: string): Listener["methods"] => {
      const methods: Listener["methods"] = new Map();
      net.listeners.set(address, { host: this.host, actor, methods });
      return methods;
    };
    const quorum = createQuorumService({
      log,
      state: replicated.state,
      clock,
      refusals,
      dial: (address) => net.dial(caller, address),
      logBytes: () => 0,
      loopDelayMs: () => 0,
      metrics: async () => "",
      eventBus: () => undefined,
    });
    const users = createUserServices({
      replicated,
      control,
      quorum,
      node: ownAgentHandlers(() => net.dial(caller, agentAddress(this.host))),
      connections: { isKnown: () => false, onKnown: () => {} },
      toLeader: elsewhere,
      clock,
      logger,
    });
    const identify = presentPeer(replicated.state, CLUSTER);
    const server = collectMethods(listen(managerAddress(this.host)));
    addService(server, ControlDefinition, control, {
      identify,
      forwardTo: elsewhere,
      guard: managersOnly(replicated.state),
      users: users.control,
    });
    addService(server, NodeLocalDefinition, undefined, { needsToken: true, users: users.node });
    addService(server, DispatcherDefinition, dispatcher.handlers, {
      identify,
      refresh: dispatcher.ready,
      guard: nodesOnly,
    });
    const local = collectMethods(listen(localAddress(this.host)));
    addService(local, ControlDefinition, control, { forwardTo: elsewhere, local: peer });
    for (const methods of [server, local])
      addService(methods, QuorumDefinition, quorum, { local: peer, users: users.quorum });
  }

  /** Same as control-plane/manager/bootstrap.ts, with all hosts already joined. */
  async #bootstrap(replicated: ReplicatedState): Promise<void> {
    if (replicated.state.cluster() !== undefined) return;
    const { world, firstNodes } = this.#environment;
    const pem = Buffer.from("pem");
    await replicated.write((tx, ctx) => {
      initCluster(tx, ctx, {
        id: CLUSTER,
        caCertificatePem: pem,
        caKeyPem: pem,
        joinTokenWorker: "w",
        joinTokenManager: "m",
        spec: ClusterSpec.fromPartial({ heartbeatMs: world.mix.heartbeatMs, taskHistory: world.mix.taskHistory }),
      });
      for (const node of firstNodes) registerNode(tx, ctx, node);
    });
  }

  /** Ends the process. Unsynced data may be lost. */
  crash(why: string): void {
    if (this.instance === undefined || !this.alive) return;
    const { world, net } = this.#environment;
    world.note(`${this.instance.actor.name} ${why}`);
    this.instance.actor.dead = true;
    this.#disk.losePower();
    net.died(this.instance.actor);
  }

  pause(ms: number): void {
    if (!this.alive) return;
    const { world } = this.#environment;
    const { actor } = this.instance!;
    actor.pausedUntil = Math.max(actor.pausedUntil, world.time.now + ms);
    world.note(`${actor.name} pauses for ${ms.toFixed(0)} ms`);
  }
}
