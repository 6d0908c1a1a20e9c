// A fake host for tests of the task runner. Its containers, mounts and networking survive the agent, and the agent can
// be killed before or after each of its steps.

import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { createSupervisor, type Supervisor } from "#base/supervisor.ts";
import type { Runtime } from "#node-agent/containers/runtime/runtime.ts";
import { FakeRuntime } from "#node-agent/containers/runtime/testing/fake-runtime.ts";
import type { Networking } from "#node-agent/network/reconciler/networking.ts";
import type { Rootfs } from "#node-agent/storage/images/rootfs.ts";
import type { ImageStore } from "#node-agent/storage/images/store.ts";
import type { ImageSupply } from "#node-agent/storage/images/supply.ts";
import type { ContainerSockets } from "#node-agent/tasks/reconcile/container-sockets.ts";
import { saveTask } from "#node-agent/tasks/reconcile/task-files.ts";
import { startTaskRunner, type TaskRunner, type TaskRunnerOptions } from "#node-agent/tasks/reconcile/task-runner.ts";
import { createTaskTable } from "#node-agent/tasks/reconcile/task-table.ts";
import type { LanAddress, TaskStatusUpdate } from "#proto/gen/dispatcher.ts";
import { HealthCheck, Task, TaskState } from "#proto/gen/types.ts";
import { NO_CONTAINER_FILES } from "./no-container-files.ts";

const image = {
  digest: "sha256:1",
  names: ["app:1"],
  config: {
    env: ["PATH=/bin"],
    entrypoint: [],
    cmd: ["/app"],
    workdir: "",
    user: "",
    stopSignal: "",
    exposedPorts: [],
    volumes: [],
    healthCheck: undefined,
  },
  layers: ["/layer"],
  sizeBytes: 1,
};

const healthCheck = HealthCheck.fromPartial({ test: ["CMD", "check-image"], intervalMs: 1_000 });
const checkedImage = { ...image, digest: "sha256:2", names: ["checked:1"], config: { ...image.config, healthCheck } };
const labels = { "org.tswarm.policy.allow-to": "none" };
const labelledImage = { ...image, digest: "sha256:3", names: ["labelled:1"], config: { ...image.config, labels } };
const databaseImage = {
  ...image,
  digest: "sha256:4",
  names: ["db:1"],
  config: { ...image.config, volumes: ["/data", "/tmp"] },
};

export const fakeImages = {
  resolve: (ref: string) =>
    [image, checkedImage, labelledImage, databaseImage].find(({ names }) => names.includes(ref)),
  removeOrphanedLayers: async () => {},
} as unknown as ImageStore;

export const fakeTask = (id: string, desiredState: TaskState = TaskState.TASK_RUNNING): Task =>
  Task.fromPartial({
    id,
    serviceId: "service",
    name: `${id}.1`,
    desiredState,
    spec: { container: { image: "app:1" } },
    status: { state: TaskState.TASK_ASSIGNED },
  });

/** Waits until the pending promises have settled. The fakes use no timers. */
export const settle = async (): Promise<void> => {
  for (let i = 0; i < 30; i++) await new Promise<void>((resolve) => setImmediate(resolve));
};

const createFakeTime = () => {
  let time = 1;
  let timers: { readonly at: number; readonly callback: () => void }[] = [];
  return {
    monotonic: () => time,
    after(ms: number, callback: () => void) {
      const timer = { at: time + ms, callback };
      timers.push(timer);
      return () => {
        timers = timers.filter((t) => t !== timer);
      };
    },
    pass(ms: number) {
      time += ms;
      const due = timers.filter(({ at }) => at <= time);
      timers = timers.filter(({ at }) => at > time);
      for (const { callback } of due) callback();
    },
  };
};

/**
 * `step` performs a step before or after which the agent may be killed. `lanAddresses`: the addresses that tasks have from
 * the LAN.
 */
const createFakeNetworking = (
  lanAddresses: ReadonlyMap<string, LanAddress[]>,
  step: <T>(work: () => T) => Promise<T>,
  onChange: (wired: ReadonlySet<string>) => void,
): Networking => {
  const known = new Set<string>();
  return {
    attach: (task: Task) =>
      step(() => {
        known.add(task.id);
        onChange(new Set(known));
        return { path: `/netns/${task.id}` };
      }),
    namespaceOf: (task: Task) => ({ path: `/netns/${task.id}` }),
    adopt: (task: Task) => void known.add(task.id),
    taskChanged: () => {},
    hostGateway: () => "",
    lanAddresses: (id: string) => lanAddresses.get(id) ?? [],
    lanProblem: (id: string) => (lanAddresses.get(id)?.some(({ ipv4 }) => ipv4 === "") ? "no server answers" : ""),
    detach: (id: string) =>
      step(() => {
        known.delete(id);
        onChange(new Set(known));
      }),
  } as unknown as Networking;
};

const noImage: ImageSupply = async ({ image, imageDigest }) => {
  throw new TswarmError("not_found", `no registry has ${image} ${imageDigest}`);
};

/** Parts of the agent that do nothing here. */
const idle: Pick<TaskRunnerOptions, "logForwarder" | "onRemoved" | "sharedFiles" | "volumes"> = {
  onRemoved: () => {},
  logForwarder: { forward: () => {}, close: () => {} },
  sharedFiles: {
    write: () => [],
    has: ({ spec }, files) => spec!.container!.secrets.every(({ id }) => files.has(id)),
    remove: () => {},
  },
  volumes: {
    ...NO_CONTAINER_FILES,
    check: async () => {},
    remove: async () => {},
    prepare: async ({ spec }) => ({ mounts: spec!.container!.mounts, close: () => {} }),
    isUnreported: () => false,
    stopping() {},
    release: async () => {},
  },
};

/** Removes the root filesystem in `dir`, with the images of its mounts. */
const unmountAll = (mounts: Set<string>, dir: string): void => {
  for (const path of mounts) if (path === dir || path.startsWith(`${dir}/`)) mounts.delete(path);
};

/** `point` is called before and after each mount. */
const fakeRootfs = (mounts: Set<string>, point: () => void): Rootfs => ({
  create: () => {},
  mount({ dir }) {
    point();
    if (mounts.has(dir)) throw new TswarmError("internal", `${dir} is already mounted`);
    mounts.add(dir);
    point();
    return { merged: join(dir, "merged"), upper: join(dir, "upper") };
  },
  unmount: async ({ dir }) => unmountAll(mounts, dir),
  remove: async ({ dir }) => unmountAll(mounts, dir),
  mark: () => {},
  isMounted: ({ dir }) => mounts.has(dir),
});

const fakeSockets = (tcp: { connections: number; listening: boolean }): ContainerSockets => ({
  connections: async () => tcp.connections,
  listening: async (_, ports) => (tcp.listening ? [...ports] : []),
});

export const createFakeHost = () => {
  const dir = mkdtempSync(join(tmpdir(), "tasks-"));
  const runtime = new FakeRuntime();
  const mounts = new Set<string>();
  const lanAddresses = new Map<string, LanAddress[]>();
  let wired: ReadonlySet<string> = new Set();
  const reports: (TaskStatusUpdate & { readonly withinMs?: number })[] = [];
  let steps = 0;
  let crashAt = Number.POSITIVE_INFINITY;
  const time = createFakeTime();
  let mayWrite: () => boolean = () => true;
  let supply = noImage;
  let supervisor: Supervisor | undefined;
  const managers = { areAway: false };
  const tcp = { connections: 0, listening: true };

  const agent = async (
    parts: Partial<TaskRunnerOptions> = {},
  ): Promise<{ readonly runner: TaskRunner; readonly dead: () => boolean }> => {
    let dead = false;
    /** A point at which the agent may be killed. Throws from then on, so that a killed agent does nothing more. */
    const point = (): void => {
      if (!dead && ++steps === crashAt) dead = true;
      if (dead) throw new TswarmError("internal", "killed");
    };
    const never = new Promise<never>(() => {});
    const step = async <T>(work: () => Promise<T> | T): Promise<T> => {
      try {
        point();
      } catch {
        return never;
      }
      const result = await work();
      try {
        point();
      } catch {
        return never;
      }
      return result;
    };
    const watched = new Proxy(runtime, {
      get(target, name: keyof FakeRuntime) {
        const method = target[name] as (...args: unknown[]) => Promise<unknown>;
        if (["create", "start", "stop", "remove"].includes(name))
          return (...args: unknown[]) => step(() => method.apply(target, args));
        if (name === "wait")
          return (...args: Parameters<Runtime["wait"]>) => target.wait(...args).then((exit) => (dead ? never : exit));
        return typeof method === "function" ? method.bind(target) : method;
      },
    }) as Runtime;
    const networking = createFakeNetworking(lanAddresses, step, (tasks) => {
      wired = tasks;
    });
    const clock: Clock = {
      ...time,
      // The agent reads the time right before it writes a record.
      now: () => {
        point();
        return time.monotonic();
      },
    };
    supervisor = createSupervisor({ clock, logger: silentLogger, onChange: () => {} });
    const runner = await startTaskRunner({
      table: createTaskTable(),
      tasksDir: dir,
      runtime: watched,
      images: fakeImages,
      supplyImage: (...args) => supply(...args),
      networking,
      logger: silentLogger,
      clock,
      supervisor,
      save(tasksDir, task) {
        if (!mayWrite()) throw Object.assign(new Error("ENOSPC: no space left on device, write"), { code: "ENOSPC" });
        saveTask(tasksDir, task);
      },
      sockets: fakeSockets(tcp),
      report(update, withinMs = 0) {
        point();
        reports.push({ ...update, withinMs });
      },
      ...idle,
      ...parts,
      managers: { answer: async () => !managers.areAway, isOnlyManager: () => false },
      rootfs: fakeRootfs(mounts, point),
    });
    return { runner, dead: () => dead };
  };

  return {
    dir,
    runtime,
    mounts,
    lanAddresses,
    managers,
    wired: () => wired,
    reports,
    agent,
    /** Kills the agent at its n-th step from now. */
    crashAfter(n: number) {
      crashAt = steps + n;
    },
    pass: time.pass,
    /** Called before each record is written. False means that the disk is full. */
    set mayWrite(answer: () => boolean) {
      mayWrite = answer;
    },
    /** Gets the images that the host does not have. */
    set supply(get: ImageSupply) {
      supply = get;
    },
    set connections(count: number) {
      tcp.connections = count;
    },
    set listening(yes: boolean) {
      tcp.listening = yes;
    },
    records: () => readdirSync(dir),
    /** The component errors of the last agent. */
    componentErrors: () => supervisor?.errors() ?? [],
    close: () => rmSync(dir, { recursive: true, force: true }),
  };
};
