// The application that simulated operators run: its stack file, and what its programs do.

import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Random } from "#base/random.ts";
import type { State } from "#control-plane/state/types.ts";
import { type Task, TaskState } from "#proto/gen/types.ts";
import type { SimHost, Workload } from "#test-cluster/simulators/control-plane/host.ts";
import { IMAGE } from "#test-cluster/simulators/control-plane/images.ts";
import { healthyAfter } from "#test-cluster/simulators/control-plane/slow-start.ts";
import type { World } from "#test-cluster/simulators/control-plane/world.ts";
import { chance, pick } from "#test-cluster/simulators/kit/draw.ts";
import { CommandLog } from "#test-cluster/simulators/operators/command-log.ts";
import { type Disk, mountsOf } from "#test-cluster/simulators/operators/disk.ts";
import { createRepository } from "#test-cluster/simulators/operators/repository.ts";
import { serveVolumes } from "#test-cluster/simulators/operators/volume-streams.ts";

export const SECRET = "password";
/** The values of rotations begin with this. */
export const ROTATED = "rotated";
/** In runs with overlaps, `web` must leave the nodes on which this label is "yes". */
export const CLOSED_LABEL = "closed";
export const BUILT_IMAGE = "localhost/shop-app:latest";
const CRASH_MS = 300;
const WORK_MS = 400;

/** The parts of the stack file that differ between seeds. */
export type Layout = {
  /** Of `web`. */
  readonly order: "stop-first" | "start-first";
  readonly failureAction: "rollback" | "pause";
  /** `web` publishes a port in mode host, if its order is stop-first. Commands may change the order later. */
  readonly hasHostPort: boolean;
  /** The stack creates its secret from a file. Otherwise the secret is external. */
  readonly hasSecretFile: boolean;
  /** The volumes of `queue` have the slot in their names. Otherwise they are on separate nodes, and only their owners tell them apart. */
  readonly hasSlotNames: boolean;
  /** `web` has a canary, and is autoscaled. */
  readonly followsTraffic?: boolean;
  /** How long `web` and `queue` take to become healthy. With 0 they have no health check. */
  readonly startMs: number;
  /** Of their updates. */
  readonly parallelism: number;
  /** They have three replicas, `queue` has backups, and operators play the scenes of overlaps.ts. */
  readonly hasOverlaps?: boolean;
  /** Releases are built, and operators use tokens, all managers and the actions of releases.ts. */
  readonly hasBuilds?: boolean;
};

const drawPlainLayout = (random: Random): Layout => ({
  order: pick(random, ["stop-first", "start-first"] as const),
  failureAction: pick(random, ["rollback", "pause"] as const),
  hasHostPort: chance(random, 0.6),
  hasSecretFile: chance(random, 0.5),
  hasSlotNames: chance(random, 0.5),
  startMs: 0,
  parallelism: 1,
});

export const hasBuilds = (seed: number): boolean => seed % 3 === 1;

/** The number of the seed selects the kind of run, so that any few seeds in a row have each kind. */
export const drawLayout = (random: Random, seed: number): Layout => {
  const layout = { ...drawPlainLayout(random), ...(seed % 4 === 2 && { followsTraffic: true, hasHostPort: false }) };
  if (seed % 3 !== 0) return { ...layout, startMs: seed % 5 === 0 ? 3_000 : 0, hasBuilds: hasBuilds(seed) };
  return {
    ...layout,
    hasOverlaps: true,
    hasHostPort: false,
    order: pick(random, [layout.order, "stop-first"] as const),
    startMs: pick(random, [2_000, 4_000]),
    parallelism: pick(random, [1, 1, 1, 1, 2, 0]),
  };
};

export const releaseOf = (task: Task): string | undefined => task.spec?.container?.env.RELEASE;

export const dockerfileOf = (release: string): string => `FROM scratch\nLABEL release=${release}\n`;

/** JSON is YAML too. */
const stackFile = (layout: Layout, release: string, secretFile: string, context: string): string => {
  const update_config = { monitor: "1s", failure_action: layout.failureAction };
  const plain = { image: IMAGE, stop_grace_period: "1s" };
  const build = layout.hasBuilds ? { context, dockerfile_inline: dockerfileOf(release) } : undefined;
  const released = {
    ...plain,
    image: build ? BUILT_IMAGE : IMAGE,
    secrets: [SECRET],
    environment: { RELEASE: release },
  };
  const { startMs, parallelism, hasOverlaps } = layout;
  const { test, startIntervalMs } = healthyAfter(startMs);
  const healthcheck = startMs > 0 ? { test, start_interval: `${startIntervalMs}ms` } : undefined;
  const replicated = { replicas: hasOverlaps ? 3 : 2, update_config: { ...update_config, parallelism } };
  const placement = hasOverlaps && { constraints: [`node.labels.${CLOSED_LABEL}!=yes`] };
  const separate = layout.hasSlotNames ? undefined : { max_replicas_per_node: 1 };
  const services = {
    db: { ...plain, secrets: [SECRET], volumes: ["data:/data"], deploy: { update_config } },
    migrate: { ...released, restart: "no", depends_on: { db: { condition: "service_healthy" } } },
    app: {
      ...released,
      build,
      volumes: ["uploads:/uploads"],
      depends_on: { migrate: { condition: "service_completed_successfully" } },
      deploy: { update_config },
    },
    web: {
      ...released,
      ...(layout.followsTraffic && { "x-canary": { for: "2s" }, "x-autoscale": { max: 4, cpu: "50%" } }),
      ports: layout.hasHostPort && layout.order === "stop-first" ? [{ target: 80, published: 8080, mode: "host" }] : [],
      healthcheck,
      deploy: { ...replicated, placement, update_config: { ...replicated.update_config, order: layout.order } },
    },
    queue: { ...plain, volumes: ["queue:/queue"], healthcheck, deploy: { ...replicated, placement: separate } },
    monitor: { ...plain, deploy: { mode: "global", update_config } },
  };
  const queue = {
    ...(layout.hasSlotNames && { name: "shop_queue-{{.Task.Slot}}" }),
    ...(hasOverlaps && { "x-backup": { consistent: "stop" } }),
  };
  const volumes = { data: {}, uploads: {}, queue };
  const secret = layout.hasSecretFile ? { name: SECRET, file: secretFile } : { external: true };
  return JSON.stringify({ services, volumes, secrets: { [SECRET]: secret } });
};

/** A container that has started. */
export type Instance = {
  readonly host: SimHost;
  readonly task: Task;
  /** The contents of its secrets. */
  readonly secrets: readonly string[];
  /** The first of them. */
  readonly password: string | undefined;
  exit(code: number): void;
};

export class Shop {
  readonly layout: Layout;
  /** A cause outside of the cluster makes migrations fail. */
  isMigrationBroken = false;
  /** The values of the secret that a rotation has replaced. */
  readonly leaked = new Set<string>();
  /** Those too that no service was stable with any more. The managers may have forgotten them. */
  readonly olderThanRotation = new Set<string>();
  readonly commands: CommandLog;
  readonly disks = new Map<SimHost, Disk>();
  onStart: (instance: Instance) => void = () => {};
  readonly #world: World;
  readonly #state: State;
  readonly #dir: string;
  readonly #instances = new Map<string, Instance>();
  #password = "";

  constructor(world: World, state: State, dir: string, layout: Layout) {
    this.#dir = dir;
    this.#world = world;
    this.#state = state;
    this.layout = layout;
    this.commands = new CommandLog(world.time);
    state.watch(() => {
      const password = String(state.fileByName("secret", SECRET)?.spec?.data);
      if (password !== this.#password && password.startsWith(ROTATED)) this.leaked.add(this.#password);
      this.#password = password;
    });
  }

  /** The passwords that a deployment with this value in its file may give. It does not undo a rotation. */
  passwordsAfter(inFile: string): string[] {
    if (this.leaked.has(inFile)) return [this.#password];
    return this.olderThanRotation.has(inFile) ? [inFile, this.#password] : [inFile];
  }

  /** Writes the secret's file, which tsctl reads from the real disk, and returns the text of the stack file. */
  prepare(release: string, password: string): string {
    const secretFile = join(this.#dir, `${password}.txt`);
    writeFileSync(secretFile, password);
    const context = join(this.#dir, "source");
    mkdirSync(context, { recursive: true });
    return stackFile(this.layout, release, secretFile, context);
  }

  isScaledToZero(service: string): boolean {
    return this.#state.serviceByName(service)?.spec?.replicas === 0;
  }

  /** The containers that really run. */
  running(service?: string): Instance[] {
    return [...this.#instances.values()].filter(
      ({ host, task }) => host.runs(task.id) && (service === undefined || task.serviceName === service),
    );
  }

  /** The same with those that have lost their power, if the managers have not noticed that yet. */
  presumed(service: string): Instance[] {
    const isUnnoticed = ({ host, task }: Instance): boolean =>
      !host.containers.has(task.id) && this.#state.get("task", task.id)?.status?.state === TaskState.TASK_RUNNING;
    const ofService = [...this.#instances.values()].filter(({ task }) => task.serviceName === service);
    return [...this.running(service), ...ofService.filter(isUnnoticed)];
  }

  /** The running containers without those that the managers have told to stop. These may still drain, or be on a node that is silent. */
  wanted(service?: string): Instance[] {
    const isWanted = ({ task }: Instance): boolean =>
      this.#state.get("task", task.id)?.desiredState === TaskState.TASK_RUNNING;
    return this.running(service).filter(isWanted);
  }

  workloadOn(host: SimHost, disk: Disk): Workload {
    const written = new Map<string, string[]>();
    const repository = createRepository(this.#world, () => [...this.#instances.values()].map(({ task }) => task));
    this.disks.set(host, disk);
    host.loadOf = (task) => ({
      total: 150,
      failed: releaseOf(task)?.endsWith("-refusing") ? 50 : 0,
      // The load rises by half a CPU every 15 s.
      nanoCpus: ((this.#world.time.now / 30_000) * 1e9) / Math.max(this.running(task.serviceName).length, 1),
    });
    return {
      serve: (...call) => void serveVolumes({ disk, repository }, ...call),
      volumes: disk.describe,
      useVolumes: disk.use,
      reportMs: disk.reportMs,
      writeFiles: (task, files) => {
        const contents = task.spec!.container!.secrets.map(({ id }) => String(files.get(id)?.data));
        written.set(task.id, contents);
      },
      run: (task, exit) => {
        const secrets = written.get(task.id) ?? [];
        const instance = { host, task, secrets, password: secrets[0], exit };
        this.#instances.set(task.id, instance);
        this.onStart(instance);
        for (const { target } of mountsOf(task)) disk.write(disk.placeOf(task.id, target), task.id);
        this.#runProgram(instance);
      },
    };
  }

  #runProgram({ task, password, exit }: Instance): void {
    const { time } = this.#world;
    if (task.serviceName === "shop_migrate") {
      const hasDatabase = this.running("shop_db").some((db) => db.password === password);
      const code = hasDatabase && !this.isMigrationBroken ? 0 : 1;
      time.after(WORK_MS, time.world, () => exit(code));
    } else if (task.serviceName === "backup" || task.runsAs) time.after(WORK_MS, time.world, () => exit(0));
    else if (releaseOf(task)?.endsWith("-bad")) time.after(CRASH_MS, time.world, () => exit(1));
  }
}
