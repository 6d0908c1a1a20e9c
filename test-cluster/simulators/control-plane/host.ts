// A simulated host with its agent. Containers, their networking and the agent's files survive a crash of the agent. The
// agent consists of the same parts as in node-agent/main.ts: the real session, kept view and task runner. Only the
// runtime and the networking component are replaced by simple records.

import { mkdirSync, rmSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { PassThrough, Readable } from "node:stream";
import type { Client } from "@grpc/grpc-js";
import { TswarmError } from "#base/errors.ts";
import type { Random } from "#base/random.ts";
import { createSupervisor } from "#base/supervisor.ts";
import { serveStream } from "#node-agent/api/streams/serve-stream.ts";
import type { StreamContext } from "#node-agent/api/streams/stream-context.ts";
import { dispatcherOf } from "#node-agent/cluster/membership/current-membership.ts";
import { followViews } from "#node-agent/cluster/session/follow-views.ts";
import { createManagerContact } from "#node-agent/cluster/session/manager-contact.ts";
import { type Session, startSession } from "#node-agent/cluster/session/session.ts";
import { emptyView, type View } from "#node-agent/cluster/session/view.ts";
import { openViewStore, type ViewStore } from "#node-agent/cluster/session/view-store.ts";
import { Witness } from "#node-agent/cluster/session/witness.ts";
import type { ContainerState, ExitStatus, Runtime } from "#node-agent/containers/runtime/runtime.ts";
import type { Networking } from "#node-agent/network/reconciler/networking.ts";
import { localVolumesOf, withReports } from "#node-agent/reports/description/reported-volumes.ts";
import { CopyReports } from "#node-agent/storage/images/reports/copy-reports.ts";
import { TagReports } from "#node-agent/storage/images/reports/tag-reports.ts";
import { createImageSupply, type SupplyOptions } from "#node-agent/storage/images/supply.ts";
import type { Rest } from "#node-agent/tasks/reconcile/resting-volumes.ts";
import { startTaskRunner, type TaskRunner } from "#node-agent/tasks/reconcile/task-runner.ts";
import { createTaskTable } from "#node-agent/tasks/reconcile/task-table.ts";
import { NO_CONTAINER_FILES } from "#node-agent/tasks/reconcile/testing/no-container-files.ts";
import { requestMoves } from "#node-agent/tasks/shutdown/host-shutdown.ts";
import type { StreamRequest } from "#proto/gen/dispatcher.ts";
import { NodeDescription, type NodeRole, type Task, type TaskStatus } from "#proto/gen/types.ts";
import { volumesOn } from "#proto/model/data.ts";
import { CLUSTER_VERSION } from "#proto/versions.ts";
import { serveBuilds } from "#test-cluster/simulators/control-plane/builds.ts";
import type { SimNet } from "#test-cluster/simulators/control-plane/grpc.ts";
import { simulatedProbes } from "#test-cluster/simulators/control-plane/host-probes.ts";
import { SimImages } from "#test-cluster/simulators/control-plane/images.ts";
import {
  type LoadOf,
  type RequestsOf,
  reportLoad,
  reportRequests,
} from "#test-cluster/simulators/control-plane/load-reports.ts";
import { agentAddress, CLUSTER, managerAddress } from "#test-cluster/simulators/control-plane/manager.ts";
import { simulatedProber } from "#test-cluster/simulators/control-plane/probe-answers.ts";
import { slowProbe } from "#test-cluster/simulators/control-plane/slow-start.ts";
import { clockOf, EPOCH, loggerOf, newActor, type World } from "#test-cluster/simulators/control-plane/world.ts";
import { between, chance, exponential, fork, pick } from "#test-cluster/simulators/kit/draw.ts";
import type { Actor } from "#test-cluster/simulators/kit/event-heap.ts";
import { simulatedVolumeReports } from "./volume-reports.ts";

/** As in node-agent/reports/description/description-changes.ts. */
const CONFIRMATION_MS = 10_000;
/** The streams that the real code of the agent serves. */
const REAL_STREAMS: readonly unknown[] = ["probe", "image", "prefetch", "attach"];

export type Container = {
  readonly id: string;
  readonly pid: number;
  state: ContainerState;
  /** When its program begins to start up, in simulated time. */
  startedAt?: number;
  exit: ExitStatus | undefined;
  /** Callbacks of the agent that waits for the container to exit. */
  waiters: (() => void)[];
};

/** Events of the host that the rules check immediately. */
export type HostWatch = {
  attached(host: SimHost, task: Task): void;
  starting(host: SimHost, taskId: string): void;
  /** The agent is about to end the container, if that still runs. */
  stopping(host: SimHost, taskId: string): void;
  /** The agent starts to apply this view. */
  viewApplied(host: SimHost, view: View): void;
  /** The agent has received and stored a view from its manager. */
  viewReceived(host: SimHost, view: View): void;
  reported(host: SimHost, taskId: string, status: TaskStatus): void;
};

export type Agent = {
  /** Those that hold resources. */
  tasks(): readonly Task[];
  describe(): Promise<void>;
  /** The rest ends with the session. */
  restVolume(volume: string): Rest;
  /** Never resolves if the agent ends meanwhile. */
  wait(ms: number): Promise<unknown>;
};

/** The programs and volumes of a host. Without it, containers only end at random, and volumes are not reported. */
export type Workload = {
  volumes(): Pick<NodeDescription, "volumes" | "volumeOwners" | "volumeUses">;
  writeFiles(task: Task, files: View["files"]): void;
  /** Called before a task starts and before it stops. Returns whether a volume or an owner is new. */
  useVolumes(task: Task): boolean;
  /** How long the agent takes to report a change of its volumes. */
  readonly reportMs: number;
  run(task: Task, exit: (code: number) => void): void;
  serve(agent: Agent, stream: StreamRequest, channel: Client): void;
};

/** One run of the agent's process, from its start to its crash. */
type AgentInstance = {
  readonly actor: Actor;
  runner: TaskRunner | undefined;
  session: Session | undefined;
  kept: ViewStore;
};

export class SimHost {
  readonly name: string;
  nodeId: string;
  /** The manager addresses that the agent keeps in node.json. */
  managers: string[];
  hasManager = false;
  /** The node's role according to its manager; undefined until the manager has sent it. */
  wantedRole: NodeRole | undefined;
  readonly containers = new Map<string, Container>();
  readonly images = new SimImages();
  /** By task id, the digest of the image in its root filesystem. */
  readonly mountedImages = new Map<string, string>();
  /** The tasks whose networks are attached on this host. */
  readonly attachedTasks = new Map<string, Task>();
  /** The view that the networking has last applied. It survives the agent, but not a loss of power. */
  kernelView = emptyView;
  /** Addresses to which a firewall drops the probes of this host. */
  readonly blockedProbes = new Set<string>();
  instance: AgentInstance | undefined;
  loadOf: LoadOf = () => undefined;
  requestsOf: RequestsOf = () => ({});
  workload: Workload | undefined;
  poweredOff = false;
  /** The agent has asked the managers to move its tasks, and has not started again since. */
  isShuttingDown = false;
  /** The agent knows that its node was removed, and is cleaning up. */
  leaving = false;
  /** The host has left the cluster and not joined again. */
  hasLeft = false;
  clockMs = 0;
  /** The programs of new containers wait until this simulated time, as for a database. */
  stalledUntil = 0;
  readonly #world: World;
  readonly #net: SimNet;
  readonly #watch: HostWatch;
  readonly #random: Random;
  readonly #dir: string;
  readonly #onLeft: (host: SimHost) => void;
  readonly #hosts: () => readonly SimHost[];
  #instances = 0;
  #pids = 1000;

  constructor(
    world: World,
    net: SimNet,
    watch: HostWatch,
    options: {
      readonly name: string;
      readonly nodeId: string;
      readonly managers: string[];
      readonly dir: string;
      readonly hosts: () => readonly SimHost[];
      readonly onLeft: (host: SimHost) => void;
    },
  ) {
    this.#world = world;
    this.#net = net;
    this.#watch = watch;
    this.name = options.name;
    this.nodeId = options.nodeId;
    this.managers = options.managers;
    this.#random = fork(world.random);
    this.#hosts = options.hosts;
    this.#onLeft = options.onLeft;
    this.#dir = join(options.dir, options.name);
    mkdirSync(this.#dir, { recursive: true });
  }

  /** Call this when the host has joined again. It is a new node then. */
  joined(nodeId: string, managers: readonly string[]): void {
    this.nodeId = nodeId;
    this.managers = [...managers];
    this.wantedRole = undefined;
    this.leaving = false;
    this.hasLeft = false;
  }

  /**
   * The addresses that the agent tries to reach. Same as `knownManagers` in
   * node-agent/cluster/membership/state/known-managers.ts.
   */
  get managerAddresses(): string[] {
    const own = managerAddress(this.name);
    return this.hasManager && !this.managers.includes(own) ? [...this.managers, own] : this.managers;
  }

  get alive(): boolean {
    return this.instance?.actor.dead === false;
  }

  get address(): string {
    return `192.0.2.${[...this.name].reduce((sum, c) => (sum * 31 + c.charCodeAt(0)) % 200, 7) + 10}`;
  }

  runs(taskId: string): boolean {
    return this.containers.get(taskId)?.state === "running";
  }

  /** Whether packets of containers and probes pass in both directions. */
  reaches({ name, poweredOff }: Pick<SimHost, "name" | "poweredOff">): boolean {
    const { links } = this.#world;
    return !poweredOff && !this.poweredOff && links.carriesData(this.name, name) && links.carriesData(name, this.name);
  }

  start(): void {
    const world = this.#world;
    const actor = newActor(`${this.name}/agent.${++this.#instances}`);
    const clock = clockOf(world, actor, () => this.clockMs);
    world.note(`${actor.name} starts`);
    const instance: AgentInstance = {
      actor,
      runner: undefined,
      session: undefined,
      kept: openViewStore(join(this.#dir, "view.bin"), clock),
    };
    this.instance = instance;
    this.isShuttingDown = false;
    world.time.after(0, actor, () => {
      this.#run(instance).catch((error) => {
        if (!actor.dead) world.violate("an agent starts", `${actor.name}: ${(error as Error).stack ?? error}`);
      });
    });
  }

  async #run(instance: AgentInstance): Promise<void> {
    const world = this.#world;
    const { actor } = instance;
    const clock = clockOf(world, actor, () => this.clockMs);
    const logger = loggerOf(world, actor);
    const random = fork(this.#random);
    const networking = this.#networking(actor);
    const managers = createManagerContact({ clock, session: () => instance.session, isOnlyManager: () => false });
    const wait = (ms: number): Promise<void> => world.time.wait(ms, actor);
    const report = (): Promise<void> => Promise.race([instance.session?.describe(), wait(CONFIRMATION_MS)]);
    const images = this.images.asStore();
    const leader = () => dispatcherOf({ session: () => instance.session });
    const isConnected = (): boolean => instance.session?.leader() !== undefined;
    const copies = new CopyReports({
      images: () => this.images.describe(),
      isConnected,
      record: (request) => leader().recordCopies(request, { deadlineMs: CONFIRMATION_MS }),
      describe: report,
      clock,
      logger,
    });
    this.images.onChange = () => copies.changed();
    const records = simulatedVolumeReports(() => this.workload?.volumes(), {
      used: () => localVolumesOf(instance.runner?.holders() ?? []),
      isConnected,
      record: (request) => leader().recordVolumes(request, { deadlineMs: CONFIRMATION_MS }),
      describe: report,
      clock,
      logger,
    });
    const reportVolumes = (): Promise<void> => wait(this.workload!.reportMs).then(records.report);
    const fetch: SupplyOptions["fetch"] = (request, signal) => leader().fetchImage(request, { signal });
    const registry = { pull: () => Promise.reject(new TswarmError("not_found", "there is no registry")) };
    const supplyImage = createImageSupply({ images, registry, fetch, logger });
    const runtime = this.#runtime(actor, random);
    const hasFiles = ({ id, spec }: Task, files: View["files"]): boolean =>
      this.#withFiles.has(id) || spec!.container!.secrets.every((file) => files.has(file.id));
    const runner = await startTaskRunner({
      table: createTaskTable(),
      managers,
      onRemoved: () => {},
      tasksDir: join(this.#dir, "tasks"),
      runtime,
      images,
      supplyImage,
      networking,
      clock,
      logger,
      supervisor: createSupervisor({ clock, logger, onChange: () => {} }),
      report: (update, withinMs) => {
        this.#watch.reported(this, update.taskId, update.status!);
        instance.session?.report(update, withinMs);
      },
      logForwarder: { forward: () => {}, close: () => {} },
      sharedFiles: {
        write: (task, files) => {
          if (!hasFiles(task, files)) throw new TswarmError("unavailable", "the managers have not sent a secret");
          this.workload?.writeFiles(task, files);
          this.#withFiles.add(task.id);
          return [];
        },
        has: hasFiles,
        remove: () => {},
      },
      volumes: withReports(reportVolumes, (onChange) => ({
        ...NO_CONTAINER_FILES,
        check: async () => {},
        remove: async () => {},
        prepare: async (task: Task) => {
          if (this.workload?.useVolumes(task)) onChange("");
          return { mounts: task.spec!.container!.mounts, close: () => {} };
        },
        isUnreported: records.isUnreported,
        stopping: (task: Task) => {
          if (this.workload === undefined || volumesOn(task).length === 0) return;
          this.workload.useVolumes(task);
          onChange("");
        },
        release: async () => {},
      })),
      rootfs: {
        create: () => {},
        mount: ({ dir, image }) => {
          this.mountedImages.set(basename(dirname(dir)), image.digest);
          return { merged: join(dir, "merged"), upper: join(dir, "upper") };
        },
        unmount: async () => {},
        remove: async () => {},
        mark: () => {},
        isMounted: () => false,
      },
      sockets: {
        connections: async () => (!world.healed && chance(random, world.mix.connectionsRate) ? 1 : 0),
        listening: async (_, ports) => [...ports],
      },
    });
    instance.runner = runner;
    const setView = (view: View, applied = () => {}): void => {
      runner.recover(view);
      networking.update(view, applied);
      runner.assign(view);
      this.#watch.viewApplied(this, view);
    };
    const { nodeId } = this;
    // Certificates are not simulated. The managers treat this one as a worker's while the node is a worker.
    const caller = { host: this.name, actor, peer: { nodeId, clusterId: CLUSTER, role: "manager" as const } };
    const tags = new TagReports({
      images,
      isManager: () => true,
      saved: this.images.postponedTags,
      record: (request, options) => leader().recordTags(request, options),
      clock,
      logger,
    });
    const methods = serveBuilds({ images: this.images, tags, wait, report: () => copies.reported() });
    this.#net.listeners.set(agentAddress(this.name), { host: this.name, actor, methods });
    const description = NodeDescription.fromPartial({
      hostname: this.name,
      os: "linux",
      arch: "amd64",
      resources: { nanoCpus: 8e9, memoryBytes: 16e9 },
      routes: ["192.0.2.0/24"],
      capabilities: { policy: "" },
      clusterVersion: CLUSTER_VERSION,
    });
    const prober = simulatedProber(this, this.#hosts, clock);
    const containers = { list: (_ref: string) => ({ tasks: [...runner.holders()] }) };
    const disk = { images, containers } as unknown as StreamContext["disk"];
    const context: Partial<StreamContext> = { prober, images, supplyImage, runtime, disk, tags, tasks: runner };
    instance.session = startSession({
      clock,
      random,
      logger,
      addr: this.address,
      managers: () => this.managerAddresses,
      dial: (address) => this.#net.dial(caller, address),
      description: async () => ({ ...description, images: this.images.describe(), ...this.workload?.volumes() }),
      statuses: () => runner.statuses(),
      witness: world.mix.hasWitnesses ? new Witness(clock, simulatedProbes(clock, this.#pings)) : undefined,
      onAccepted: ({ hasImageCopies = false, hasVolumeRecords = false }) => {
        copies.sessionAccepted(hasImageCopies);
        records.sessionAccepted(hasVolumeRecords);
        managers.accepted();
        tags.sessionAccepted();
      },
      onAssignments: (message, applied) => {
        const view = instance.kept.apply(message);
        this.#watch.viewReceived(this, view);
        setView(view, applied);
      },
      onManagers: ({ managers, node }) => {
        if (managers.length > 0) this.managers = managers.map((m) => m.addr);
        this.wantedRole = node?.role;
      },
      onStream: (stream, channel, sessionEnded) => {
        if (REAL_STREAMS.includes(stream.request?.$case)) void serveStream(stream, channel, context as StreamContext);
        void reportLoad((task) => this.loadOf(task), { tasks: runner.holders, wait }, stream, channel);
        void reportRequests(this.requestsOf, stream, channel);
        const restVolume = (volume: string): Rest => runner.restVolume(volume, sessionEnded);
        this.workload?.serve({ restVolume, tasks: runner.holders, describe: records.report, wait }, stream, channel);
      },
      onRemoved: () => {
        world.note(`${actor.name} was removed`);
        this.leaving = true;
        void this.#leave(instance);
      },
    });
    followViews(instance.kept, setView, runner.withRecords).resume(true);
  }

  /** Same as `removeTasks` of node-agent/main.ts followed by `tsctl cluster leave`. The host joins again later. */
  async #leave(instance: AgentInstance): Promise<void> {
    instance.kept.forget();
    await instance.runner!.removeAll();
    this.attachedTasks.clear();
    this.kernelView = emptyView;
    this.#world.note(`${instance.actor.name} has left`);
    this.crash("ends");
    rmSync(this.#dir, { recursive: true, force: true });
    mkdirSync(this.#dir, { recursive: true });
    this.hasLeft = true;
    this.#onLeft(this);
  }

  /** The ids of the tasks whose secrets are in memory. */
  readonly #withFiles = new Set<string>();

  readonly #pings = (addr: string): boolean =>
    !this.blockedProbes.has(addr) && this.reaches(this.#hosts().find(({ address }) => address === addr)!);

  #workMs(random: Random): number {
    const { mix, healed } = this.#world;
    if (!healed && chance(random, mix.slowRate)) return mix.slowMs * random.float();
    return mix.agentWorkMs * between(random, 0.5, 1.5);
  }

  #networking(actor: Actor): Networking {
    const { time } = this.#world;
    const random = fork(this.#random);
    let waiting: (() => void) | undefined;
    type Used =
      "attach" | "adopt" | "detach" | "update" | "taskChanged" | "hostGateway" | "lanAddresses" | "lanProblem";
    const networking: Pick<Networking, Used> = {
      lanAddresses: () => [],
      lanProblem: () => "",
      attach: async (task) => {
        await time.wait(this.#workMs(random), actor);
        this.attachedTasks.set(task.id, task);
        this.#watch.attached(this, task);
        await time.wait(this.#workMs(random), actor);
        return { path: `/netns/${task.id}` };
      },
      adopt: () => {},
      taskChanged: () => {},
      detach: async (id) => {
        await time.wait(this.#workMs(random), actor);
        this.attachedTasks.delete(id);
      },
      update: (view, applied) => {
        this.kernelView = view;
        // Running containers may be connected to or disconnected from networks.
        for (const [id, task] of this.attachedTasks) {
          const now = view.tasks.get(id);
          if (now === undefined || now.attachments === task.attachments) continue;
          this.attachedTasks.set(id, now);
          this.#watch.attached(this, now);
        }
        if (waiting === undefined)
          time.after(this.#workMs(random), actor, () => {
            waiting!();
            waiting = undefined;
          });
        waiting = applied;
      },
      hostGateway: () => this.address,
    };
    return networking as Networking;
  }

  #exit(container: Container, code: number): void {
    if (container.state === "exited") return;
    container.state = "exited";
    container.exit = { code, at: EPOCH + Math.round(this.#world.time.now) };
    this.#world.note(`${this.name}: ${container.id} exits with ${code}`);
    for (const waiter of container.waiters.splice(0)) waiter();
  }

  #runtime(actor: Actor, random: Random): Runtime {
    const world = this.#world;
    const { time, mix } = world;
    const find = (id: string): Container => {
      const container = this.containers.get(id);
      if (container === undefined) throw new TswarmError("not_found", "no such container");
      return container;
    };
    /** Runs one call of the runtime. The agent may die before or after its effect. */
    const step = async <T>(work: () => T): Promise<T> => {
      await time.wait(this.#workMs(random) / 2, actor);
      const result = work();
      await time.wait(this.#workMs(random) / 2, actor);
      return result;
    };
    const wait = (id: string): Promise<ExitStatus> =>
      new Promise((resolve, reject) => {
        const container = this.containers.get(id);
        if (container === undefined) return reject(new TswarmError("not_found", "no such container"));
        const resolveLater = () => time.after(0, actor, () => resolve(container.exit!));
        if (container.state === "exited") resolveLater();
        else container.waiters.push(resolveLater);
      });
    const runtime: Partial<Runtime> = {
      create: ({ id }) =>
        step(() => {
          if (this.containers.has(id)) throw new TswarmError("name_conflict", "the container already exists");
          if (!world.healed && chance(random, mix.createFails))
            throw new TswarmError("internal", "injected failure of create");
          const container: Container = { id, pid: this.#pids++, state: "created", exit: undefined, waiters: [] };
          this.containers.set(id, container);
          return { pid: container.pid };
        }),
      start: (id) =>
        step(() => {
          const container = find(id);
          if (container.state !== "created") throw new TswarmError("conflict", `the container is ${container.state}`);
          container.state = "running";
          container.startedAt = Math.max(time.now, this.stalledUntil);
          world.note(`${this.name}: ${id} runs`);
          this.#watch.starting(this, id);
          this.workload?.run(this.attachedTasks.get(id)!, (code) => this.#exit(container, code));
          if (world.healed || !chance(random, mix.failRate)) return;
          const code = pick(random, [0, 1, 1, 137]);
          time.after(exponential(random, mix.failAfterMs), time.world, () => {
            if (this.containers.get(id) === container && container.state === "running") this.#exit(container, code);
          });
        }),
      stop: async (id) => {
        const container = find(id);
        await time.wait(this.#workMs(random), actor);
        this.#watch.stopping(this, id);
        this.#exit(container, 143);
        return wait(id);
      },
      wait,
      attach: () => ({
        stdin: new PassThrough(),
        stdout: Readable.from([]),
        stderr: Readable.from([]),
        resize: () => {},
        detach: () => {},
      }),
      probe: (id, args) => slowProbe(args, () => time.now - (this.containers.get(id)?.startedAt ?? time.now)),
      remove: (id) =>
        step(() => {
          const container = this.containers.get(id);
          if (container === undefined) return;
          this.#watch.stopping(this, id);
          this.#exit(container, 137);
          this.containers.delete(id);
        }),
      list: () =>
        step(() =>
          [...this.containers.values()].map(({ id, pid, state, exit }) => ({
            id,
            pid,
            state,
            logPath: "",
            labels: {},
            ...(exit && { exit }),
          })),
        ),
      close: () => {},
    };
    return runtime as Runtime;
  }

  /** Ends the agent's process. Its containers keep running. */
  crash(why: string): void {
    if (!this.alive) return;
    const { actor } = this.instance!;
    this.#world.note(`${actor.name} ${why}`);
    actor.dead = true;
    for (const container of this.containers.values()) container.waiters = [];
    this.#net.died(actor);
  }

  pause(ms: number): void {
    if (!this.alive) return;
    const { actor } = this.instance!;
    actor.pausedUntil = Math.max(actor.pausedUntil, this.#world.time.now + ms);
    this.#world.note(`${actor.name} pauses for ${ms.toFixed(0)} ms`);
  }

  /** The first step of node-agent/tasks/shutdown/host-shutdown.ts. If the request fails, the tasks end with the host. */
  beginShutdown(): void {
    const { actor, session } = this.instance!;
    this.isShuttingDown = true;
    this.#world.time.after(0, actor, () => void requestMoves(session, new AbortController().signal).catch(() => {}));
  }

  /** Ends the agent and all containers. Files remain. */
  losePower(): void {
    this.crash("loses power");
    this.containers.clear();
    this.#withFiles.clear();
    this.attachedTasks.clear();
    this.kernelView = emptyView;
  }
}
