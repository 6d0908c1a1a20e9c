// A control API in memory for the tests of tsctl. It creates the tasks of services; each test decides how these
// proceed.

import { fieldError, type TswarmError } from "#base/errors.ts";
import type { Control } from "#client/connection.ts";
import type { FakeMethods } from "#client/testing/fake-control.ts";
import { rolloutOf } from "#control-plane/orchestrator/rollout/progress.ts";
import type { ServiceRollout, WatchEvent, WatchResponse } from "#proto/gen/control.ts";
import { Node, Service, type ServiceSpec, type StoreObject, Task, TaskState, UpdateState } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import type { Cli, NodeLocal, Quorum, RemoteHost } from "#tsctl/cli.ts";
import type { Configuration, Context } from "#tsctl/context.ts";
import { localArchives } from "#tsctl/local-archives.ts";
import { run } from "#tsctl/run.ts";

export const NOW = Date.UTC(2026, 10, 21, 12);
const idOf = (name: string) => `${name}-${"0123456789abcdefghijklmnop"}`.slice(0, 25);

type Watcher = (response: WatchResponse) => void;

export class FakeCluster {
  readonly services = new Map<string, Service>();
  readonly tasks = new Map<string, Task>();
  readonly calls: [string, unknown][] = [];
  /** If set, every deployment of a stack fails with this error. */
  stackError: TswarmError | undefined;
  /** Returns the statuses that a new task goes through. By default it runs immediately. */
  onTask: (task: Task) => Partial<NonNullable<Task["status"]>>[] = () => [{ state: TaskState.TASK_RUNNING }];
  readonly nodes = [1, 2, 3].map((n) =>
    Node.fromPartial({
      id: idOf(`node${n}`),
      meta: { version: n },
      spec: { role: n === 3 ? 1 : 2, availability: 1, annotations: { labels: { rack: "a" } } },
      description: { hostname: `node-${n}`, engineVersion: "0.1.0" },
      status: { state: n === 3 ? 1 : 2, addr: `10.0.0.${n}` },
    }),
  );
  #version = 100;
  #watchers = new Set<Watcher>();

  emit(action: string, object: StoreObject["object"]): void {
    const events: WatchEvent[] = [{ action, object: { object }, previous: undefined }];
    for (const watcher of this.#watchers) watcher({ version: this.#version, events, snapshot: false });
  }

  putTask(task: Task): void {
    const meta = { createdAt: NOW - 3_600_000, updatedAt: NOW, ...task.meta, version: ++this.#version };
    const isRunning = task.status?.state === TaskState.TASK_RUNNING;
    const runningSince = isRunning ? (task.runningSince ?? meta.updatedAt) : undefined;
    const stored = { ...task, meta, runningSince };
    this.tasks.set(task.id, stored);
    this.emit("update", { $case: "task", value: stored });
  }

  putService(service: Service): Service {
    const stored = { ...service, meta: { createdAt: NOW, updatedAt: NOW, ...service.meta, version: ++this.#version } };
    this.services.set(service.id, stored);
    this.emit("update", { $case: "service", value: stored });
    return stored;
  }

  /** Creates a task for every slot that has none with the current spec, and applies the statuses from `onTask`. */
  async reconcile(id: string): Promise<void> {
    const service = this.services.get(id);
    if (!service) return;
    const { name } = service.spec!.annotations!;
    for (const task of this.tasks.values())
      if (task.serviceId === id && (task.slot > service.spec!.replicas || task.specVersion !== service.specVersion))
        this.putTask({ ...task, desiredState: TaskState.TASK_SHUTDOWN });
    for (let slot = 1; slot <= service.spec!.replicas; slot++) {
      const of = [...this.tasks.values()].filter((t) => t.serviceId === id && t.slot === slot);
      if (of.some((t) => t.desiredState === TaskState.TASK_RUNNING)) continue;
      const task = Task.fromPartial({
        id: idOf(`${name}${slot}v${service.specVersion}`),
        serviceId: id,
        serviceName: name,
        slot,
        name: `${name}.${slot}`,
        nodeId: this.nodes[(slot - 1) % 3]!.id,
        spec: service.spec!.task!,
        specVersion: service.specVersion,
        status: { state: TaskState.TASK_NEW, pid: 1, at: NOW - 120_000 },
        desiredState: TaskState.TASK_RUNNING,
      });
      this.putTask(task);
      for (const status of this.onTask(task)) {
        await new Promise((resolve) => setTimeout(resolve, 1));
        this.putTask({ ...task, status: { ...task.status!, at: NOW - 120_000, ...status } });
      }
    }
  }

  #find(ref: string): Service {
    const found = [...this.services.values()].find((s) => s.id === ref || specName(s.spec) === ref);
    if (!found) throw fieldError("not_found", "ref", `no service "${ref}"`, "See tsctl service ls");
    return found;
  }

  #set(id: string, spec: ServiceSpec, previous?: Service): Service {
    const changed = JSON.stringify(spec.task) !== JSON.stringify(previous?.spec?.task);
    const service = this.putService(
      Service.fromPartial({
        ...previous,
        id,
        spec,
        previousSpec: previous?.spec,
        specVersion: changed ? this.#version + 1 : previous?.specVersion,
        updateStatus:
          previous && changed
            ? { state: UpdateState.UPDATE_UPDATING, startedAt: this.#version }
            : previous?.updateStatus,
      }),
    );
    setTimeout(async () => {
      await this.reconcile(id);
      const now = this.services.get(id);
      if (now?.updateStatus?.state === UpdateState.UPDATE_UPDATING)
        this.putService({ ...now, updateStatus: { ...now.updateStatus, state: UpdateState.UPDATE_COMPLETED } });
    }, 2);
    return service;
  }

  readonly control = new Proxy(
    {
      listNodes: async () => ({
        nodes: this.nodes.map((node, i) => ({ node, reachability: i < 2 ? "reachable" : "", leader: i === 0 })),
      }),
      getNode: async ({ ref }: { ref: string }) => ({
        node: {
          node: this.nodes.find((n) => [n.id, n.description?.hostname].includes(ref)),
          reachability: "",
          leader: false,
        },
      }),
      updateNode: async () => ({ warnings: [] }),
      removeNode: async () => ({ warnings: [] }),
      createNetwork: async ({ spec }: { spec: unknown }) => ({ network: { id: idOf("net"), spec }, warnings: [] }),
      listNetworks: async () => ({ networks: [] }),
      removeNetwork: async () => ({ id: "" }),
      createService: async ({ spec }: { spec: ServiceSpec }) => ({
        service: this.#set(idOf(spec.annotations!.name), spec),
        warnings: [],
      }),
      getService: async ({ ref }: { ref: string }) => ({ service: this.#find(ref) }),
      listServices: async () => ({
        services: [...this.services.values()].map((service) => ({
          service,
          rollout: this.#rollout(service.id),
          running: [...this.tasks.values()].filter((t) => t.serviceId === service.id && t.status?.state === 512).length,
          desired: service.spec!.replicas,
        })),
      }),
      updateService: async (request: { id: string; spec: ServiceSpec | undefined; rollback: boolean }) => {
        const current = this.#find(request.id);
        return {
          service: this.#set(request.id, request.rollback ? current.previousSpec! : request.spec!, current),
          warnings: [],
        };
      },
      removeService: async ({ ref }: { ref: string }) => {
        const { id } = this.#find(ref);
        const service = this.services.get(id)!;
        this.services.delete(id);
        setTimeout(() => this.emit("remove", { $case: "service", value: service }), 5);
        return { id };
      },
      listTasks: async ({ filters }: { filters: { key: string; values: string[] }[] }) => {
        const ids = filters.find((f) => f.key === "service")?.values;
        return { tasks: [...this.tasks.values()].filter((t) => !ids || ids.includes(t.serviceId)) };
      },
      deployStack: async (request: { networks: { annotations: { name: string } }[]; services: ServiceSpec[] }) => {
        if (this.stackError) throw this.stackError;
        return {
          actions: [
            ...request.networks.map((n) => ({ kind: "network", name: n.annotations.name, action: "create", id: "" })),
            ...request.services.map((spec) => {
              const { name } = spec.annotations!;
              const known = this.services.get(idOf(name));
              const { id } = this.#set(idOf(name), spec, known);
              return { kind: "service", name, action: known === undefined ? "create" : "update", id };
            }),
          ],
        };
      },
      rollBackStack: async ({ services }: { services: Record<string, number> }) => ({
        actions: Object.keys(services).map((id) => {
          const current = this.#find(id);
          this.#set(id, current.previousSpec!, current);
          return { kind: "service", name: specName(current.spec), action: "roll back", id };
        }),
        warnings: [],
      }),
      followService: ({ id }: { id: string }, { signal }: { signal?: AbortSignal } = {}) => this.#follow(id, signal),
      watch: (_: unknown, { signal }: { signal?: AbortSignal } = {}) => this.#watch(signal),
    } as Record<string, unknown>,
    {
      get: (methods, name: string) => {
        // Promises that resolve with this object check whether it has a method `then`.
        if (name === "then") return undefined;
        return (request: unknown, options: unknown) => {
          this.calls.push([name, request]);
          const method = methods[name] as ((request: unknown, options: unknown) => unknown) | undefined;
          return method ? method(request, options) : Promise.resolve({});
        };
      },
    },
  ) as unknown as Control;

  /** Computed by the function that the managers use. */
  #rollout(id: string): ServiceRollout {
    const tx = {
      get: () => undefined,
      all: () => [][Symbol.iterator](),
      ingressNetwork: () => undefined,
      tasksOfNode: () => [],
      fileByName: () => undefined,
    };
    const tasks = [...this.tasks.values()].filter((task) => task.serviceId === id);
    const service = this.services.get(id) ?? Service.fromPartial({ pendingDelete: true });
    return rolloutOf({ tx, service }, tasks, NOW);
  }

  async *#follow(id: string, signal?: AbortSignal): AsyncGenerator<ServiceRollout> {
    for await (const _ of this.#watch(signal)) yield this.#rollout(id);
  }

  async *#watch(signal?: AbortSignal): AsyncGenerator<WatchResponse> {
    const held: WatchResponse[] = [{ version: this.#version, events: [], snapshot: false }];
    let wake = () => {};
    const watcher = (response: WatchResponse) => {
      held.push(response);
      wake();
    };
    signal?.addEventListener("abort", () => wake());
    this.#watchers.add(watcher);
    try {
      while (!signal?.aborted) {
        while (held.length > 0) yield held.shift()!;
        if (!signal?.aborted) await new Promise<void>((resolve) => (wake = resolve));
      }
    } finally {
      this.#watchers.delete(watcher);
    }
  }
}

export type CommandResult = { out: string; err: string; code: number };

export type FakeOptions = {
  readonly env?: Record<string, string>;
  readonly files?: Record<string, string | Uint8Array>;
  readonly config?: Configuration;
  readonly testCluster?: Context;
  /** Output goes to a terminal with colours. */
  readonly tty?: boolean;
  readonly columns?: number;
  readonly local?: Partial<NodeLocal>;
  readonly interrupt?: AbortSignal;
  readonly control?: FakeMethods<Control>;
  readonly quorum?: Partial<Quorum>;
  /** The host that the command reaches over SSH. test-cluster/release/install/ tests SSH with a real server. */
  readonly remote?: RemoteHost | Cli["remote"];
  /** Receives the files that the command writes, also the configuration: /config.json. */
  readonly saved?: Map<string, Uint8Array>;
  /** Standard input. */
  readonly input?: string | AsyncIterable<Uint8Array>;
  /** Resolves when the outputs accept more data. By default they always do. */
  readonly drained?: () => Promise<void>;
};

/**
 * Runs one command line and returns its output and exit code. Without a cluster, the test fails if the command connects
 * to one.
 */
export const tsctl = async (
  cluster: FakeCluster | undefined,
  line: string[],
  options: FakeOptions = {},
): Promise<CommandResult> => {
  const ran: CommandResult = { out: "", err: "", code: 0 };
  const sink = (key: "out" | "err") => ({
    write: (text: string | Uint8Array) => {
      ran[key] += typeof text === "string" ? text : Buffer.from(text).toString();
    },
    drained: options.drained ?? (async () => {}),
    isTTY: options.tty ?? false,
    hasColours: options.tty ?? false,
    columns: options.columns ?? 120,
  });
  const dial = <T>(what: T | undefined): Promise<T> =>
    what ? Promise.resolve(what) : Promise.reject(new Error("connected before the input was checked"));
  let now = NOW;
  let config: Configuration = options.config ?? { contexts: {} };
  const read = async (path: string) => {
    const text = options.files?.[path];
    if (text === undefined) throw new Error("no such file", { cause: { code: "ENOENT" } });
    return typeof text === "string" ? Buffer.from(text) : text;
  };
  const cli: Cli = {
    out: sink("out"),
    err: sink("err"),
    in: {
      isTTY: false,
      raw: () => () => {},
      bytes: async function* () {
        if (typeof options.input === "object") yield* options.input;
        else if (options.input !== undefined) yield Buffer.from(options.input);
      },
    },
    env: options.env ?? {},
    now: () => now,
    monotonic: () => now,
    // The fake clock advances only by sleeping. Each sleep takes at most 20 real milliseconds.
    sleep: async (ms, signal) => {
      await new Promise((resolve) => setTimeout(resolve, Math.min(ms, 20)));
      if (!signal?.aborted) now += ms;
    },
    control: () => dial(cluster && withOverrides(cluster, options)),
    local: () =>
      dial(cluster && ((options.local ?? { info: async () => ({ nodeId: cluster.nodes[0]!.id }) }) as NodeLocal)),
    quorum: () => dial(cluster && ((options.quorum ?? {}) as Quorum)),
    asViewer: () => cli,
    remote: async (host) => {
      if (options.remote === undefined) throw new Error("there is no remote host");
      return typeof options.remote === "function" ? options.remote(host) : options.remote;
    },
    dialStdio: () => Promise.reject(new Error("there is no socket")),
    projectFile: (path) => `/${path}`,
    runAsRoot: () => Promise.reject(new Error("tests run no programs")),
    packageFor: async (architecture) => `/build/tswarm_1.2.3_${architecture}.deb`,
    interrupt: () => options.interrupt ?? new AbortController().signal,
    onResize: () => () => {},
    terminalSize: () => ({ rows: 24, columns: 80 }),
    read,
    pieces: async function* (path) {
      yield await read(path);
    },
    remove: async (path) => void options.saved?.delete(path),
    archives: localArchives,
    save: async (path, pieces, check) => {
      const written: Uint8Array[] = [];
      for await (const piece of pieces) written.push(piece);
      await check?.(
        (async function* () {
          yield* written;
        })(),
      );
      const replaced = options.saved?.has(path) ?? false;
      options.saved?.set(path, Buffer.concat(written));
      return replaced;
    },
    contexts: {
      configPath: "/config.json",
      clusterPath: "/build/cluster/context.json",
      config: () => config,
      saveConfig: (next) => {
        config = next;
        options.saved?.set("/config.json", Buffer.from(JSON.stringify(next)));
      },
      cluster: () => options.testCluster,
    },
    version: () => "1.2.3",
    exit: (code) => {
      ran.code = code;
    },
  };
  await run(line, () => cli);
  return ran;
};

const withOverrides = (cluster: FakeCluster, { control = {} }: FakeOptions): Control =>
  new Proxy(cluster.control, { get: (target, name) => Reflect.get(name in control ? control : target, name) });
