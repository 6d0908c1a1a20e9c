// A runtime without processes, for tests of the agent. It rejects calls in the wrong order. Tests control it with
// `exit` and `fail`.
import { PassThrough } from "node:stream";
import { fieldError, TswarmError } from "#base/errors.ts";
import type {
  AttachHandle,
  ContainerInfo,
  ContainerSpec,
  ContainerState,
  ExecSpec,
  ExitStatus,
  HookRun,
  Limits,
  Probe,
  ProbeResult,
  Runtime,
} from "../runtime.ts";

type Operation =
  "create" | "start" | "signal" | "stop" | "pause" | "limit" | "attach" | "remove" | "exec" | "hook" | "probe";
type Container = {
  readonly spec: ContainerSpec;
  readonly pid: number;
  state: ContainerState;
  exit?: ExitStatus;
  readonly exited: PromiseWithResolvers<ExitStatus>;
};

export class FakeRuntime implements Runtime {
  /** All calls in order, such as "create id" and "signal id SIGTERM". */
  readonly calls: string[] = [];
  /** Containers that ignore every signal but SIGKILL, by id. */
  readonly stubborn = new Set<string>();
  /** What health checks return, by container. Others succeed. */
  readonly probes = new Map<string, ProbeResult | Promise<ProbeResult>>();
  /** The exit codes of hooks, by command line. Others succeed. */
  readonly hooks = new Map<string, Promise<number>>();
  /** Tests call these to report OOM kills, by container. */
  readonly onOomKills = new Map<string, (count: number) => void>();
  readonly #hookRuns = new Map<string, HookRun>();
  readonly #containers = new Map<string, Container>();
  readonly #failures = new Map<string, Error>();
  #nextPid = 1000;

  /** Makes the next such call for this id reject. */
  fail(operation: Operation, id: string, error = new TswarmError("internal", `${operation} fails`)): void {
    this.#failures.set(`${operation} ${id}`, error);
  }

  /** Ends the container's process. */
  exit(id: string, code: number, reason?: ExitStatus["reason"]): void {
    const container = this.#get(id);
    if (container.state === "exited") return;
    container.state = "exited";
    container.exit = { code, reason, at: Date.now() };
    container.exited.resolve(container.exit);
  }

  spec(id: string): ContainerSpec {
    return this.#get(id).spec;
  }

  async create(spec: ContainerSpec): Promise<{ pid: number }> {
    this.#call("create", spec.id);
    if (this.#containers.has(spec.id))
      throw fieldError("name_conflict", "id", `container ${spec.id} already exists`, "Remove it first");
    const pid = this.#nextPid++;
    this.#containers.set(spec.id, { spec, pid, state: "created", exited: Promise.withResolvers() });
    return { pid };
  }

  async start(id: string): Promise<void> {
    this.#call("start", id);
    const container = this.#get(id);
    if (container.state !== "created") throw new TswarmError("conflict", `container ${id} is ${container.state}`);
    container.state = "running";
  }

  async signal(id: string, signal: string): Promise<void> {
    this.#call("signal", id, signal);
    if (signal === "SIGKILL") this.exit(id, 137);
    else if (signal === "SIGTERM" && !this.stubborn.has(id)) this.exit(id, 143);
  }

  async stop(id: string, graceMs: number, signal = ""): Promise<ExitStatus> {
    this.#call("stop", id, `${signal || this.#get(id).spec.stopSignal} ${graceMs}`);
    this.exit(id, this.stubborn.has(id) ? 137 : 143);
    return this.wait(id);
  }

  async pause(id: string, isPaused: boolean): Promise<void> {
    this.#call("pause", id, `${isPaused}`);
  }

  async hold(id: string) {
    await this.pause(id, true);
    return { isIntact: () => true, release: (staysFrozen: boolean) => void this.pause(id, staysFrozen) };
  }

  async limit(id: string, limits: Limits): Promise<void> {
    this.#call("limit", id, `${limits.memoryBytes}`);
  }

  /** Echoes stdin to stdout. */
  attach(id: string): AttachHandle {
    this.#call("attach", id);
    const stdin = new PassThrough();
    return { stdin, stdout: stdin, stderr: new PassThrough().end(), resize: () => {}, detach: () => stdin.end() };
  }

  async wait(id: string, onOomKills?: (count: number) => void): Promise<ExitStatus> {
    if (onOomKills) this.onOomKills.set(id, onOomKills);
    return this.#get(id).exited.promise;
  }

  async remove(id: string): Promise<void> {
    this.#call("remove", id);
    if (!this.#containers.has(id)) return;
    this.exit(id, 137);
    for (const key of [...this.#hookRuns.keys()]) if (key.startsWith(`${id}/`)) this.#hookRuns.delete(key);
    this.#containers.delete(id);
  }

  async list(): Promise<ContainerInfo[]> {
    return [...this.#containers.values()].map(({ spec, pid, state, exit }) => ({
      id: spec.id,
      pid,
      state,
      logPath: spec.logPath,
      labels: spec.labels,
      ...(exit && { exit }),
    }));
  }

  /** Echoes stdin to stdout and exits with 0 when stdin ends. */
  async exec(id: string, spec: ExecSpec) {
    this.#call("exec", id, spec.args.join(" "));
    if (this.#get(id).state !== "running") throw new TswarmError("conflict", `container ${id} is not running`);
    const stdin = new PassThrough();
    const killed = Promise.withResolvers<number>();
    const ended = new Promise<number>((resolve) => stdin.once("end", () => resolve(0)));
    const kill = () => {
      killed.resolve(137);
      stdin.end();
    };
    const exit = Promise.race([killed.promise, ended]);
    return {
      stdin,
      stdout: stdin,
      stderr: new PassThrough().end(),
      resize: () => {},
      exit,
      pid: async () => 0,
      isRunning: async () => true,
      kill,
    };
  }

  hook(id: string, name: string, { args }: ExecSpec): HookRun {
    const known = this.#hookRuns.get(`${id}/${name}`);
    if (known !== undefined) return known;
    this.#call("hook", id, args.join(" "));
    const code = this.hooks.get(args.join(" ")) ?? Promise.resolve(0);
    const run = { result: code.then((given) => ({ code: given, output: "" })), kill: () => {} };
    this.#hookRuns.set(`${id}/${name}`, run);
    return run;
  }

  probe(id: string, args: readonly string[]): Probe {
    return {
      run: async () => {
        this.#call("probe", id, args.join(" "));
        if (this.#get(id).state !== "running") throw new TswarmError("conflict", `container ${id} is not running`);
        return this.probes.get(id) ?? { code: 0, output: "" };
      },
      close: () => {},
    };
  }

  async pids(id: string): Promise<number[]> {
    const { pid, state } = this.#get(id);
    return state === "exited" ? [] : [pid];
  }

  async stats(id: string) {
    const { limits } = this.#get(id).spec;
    return {
      cpuUsageUs: 0,
      memoryBytes: 1 << 20,
      memoryLimitBytes: limits.memoryBytes,
      readBytes: 0,
      writtenBytes: 0,
      pids: 1,
    };
  }

  close(): void {}

  #get(id: string): Container {
    const container = this.#containers.get(id);
    if (!container) throw new TswarmError("not_found", `container ${id} does not exist on this node`);
    return container;
  }

  #call(operation: Operation, id: string, details = ""): void {
    this.calls.push(`${operation} ${id}${details && ` ${details}`}`);
    const failure = this.#failures.get(`${operation} ${id}`);
    this.#failures.delete(`${operation} ${id}`);
    if (failure) throw failure;
  }
}
