// Runs containers with crun, each under its own conmon. The state that must survive the agent is in one directory per
// container:
//   <stateDir>/<id>/   config.json, record.json (the container's processes), ctl (conmon's FIFO)
//   <stateDir>/.crun/  crun's own state
//   <exitDir>/<id>     the exit code, written by conmon
//
// The runtime starts four programs per container: conmon, crun create, crun start and crun delete. It watches processes
// with pidfds. The record is written after the container was created. A container without a readable record is therefore
// left over from an agent that ended during a creation, or its directory was lost. `list` ends and removes it.

import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fieldError, TswarmError } from "#base/errors.ts";
import {
  isAlive,
  type ProcessId,
  type ProcessWatch,
  sendSignal,
  signalNumber,
  startTicks,
  watchProcess,
} from "#base/linux/pidfd.ts";
import { runProgram } from "#base/linux/program.ts";
import { type Logger, silentLogger } from "#base/log.ts";
import { parseSignal } from "#base/signal.ts";
import { type Rotation, startLogRotation } from "#node-agent/logs/rotate.ts";
import { taskError } from "#proto/model/task-error.ts";
import type { LogLimits } from "#specs/container/logging.ts";
import { attachToConmon } from "./attach.ts";
import { resolveCdi, withCdiEdits } from "./cdi.ts";
import {
  cgroupProcesses,
  cgroupStats,
  cpuDetails,
  detectCgroups,
  endCgroup,
  freeze,
  joinFiles,
  memoryDetails,
  oomKills,
  removeEmptyCgroup,
  removeStrayFiles,
  setDiskWeight,
  setLimits,
} from "./cgroup.ts";
import { createWithConmon, hasOpen, readExit, reopenLog } from "./conmon.ts";
import { type ContainerRecord, readRecord, writeRecord } from "./container-record.ts";
import { grantedDevices } from "./devices.ts";
import { withDiskLimits } from "./disk-limits.ts";
import { entranceOf } from "./enter.ts";
import { type ExecTarget, startExec } from "./exec.ts";
import { createExecProbe } from "./exec-probe.ts";
import { openExitDir, removeExitDir } from "./exit-dir.ts";
import { runHook } from "./hook.ts";
import { hostFacts } from "./host-facts.ts";
import { withNestedMounts } from "./nested-mounts.ts";
import { cgroupPathOf, isTerm, type OciConfig, ociConfig, parseConfig, SHARED_MEMORY } from "./oci/bundle.ts";
import { resolveUser } from "./oci/user.ts";
import { type MemoryOfContainer, ranOutOfMemory, watchOomKillsOfExec } from "./out-of-memory.ts";
import { createProbe } from "./probe.ts";
import { remountSockets } from "./remount.ts";
import { readRootfsFile } from "./rootfs-file.ts";
import type {
  AttachHandle,
  ContainerInfo,
  ContainerSpec,
  ExecSpec,
  ExitStatus,
  HookRun,
  Limits,
  Runtime,
} from "./runtime.ts";
import { mountShareable, shareablePath, unmountShareable } from "./shared-memory.ts";
import { continueContainer, finishInterruptedStart, START_FIFO } from "./start-fifo.ts";

export type CrunOptions = {
  /** An absolute path. It must be short, because the path of a Unix socket below it is limited to 107 bytes. */
  readonly stateDir: string;
  /**
   * A directory for the temporary files of execs, with an equally short path. The constructor empties it. Use a tmpfs,
   * so that users can still exec into a container to free space on a full disk.
   */
  readonly execDir: string;
  /** A directory for the exit codes. The runtime mounts a small filesystem there (`exit-dir.ts`). */
  readonly exitDir: string;
  /** The parent cgroup of this agent's containers, such as "tswarm". Created when needed. */
  readonly cgroupParent: string;
  readonly crunPath?: string;
  readonly conmonPath?: string;
  /** How long creating, starting and deleting a container may take. Default: two minutes, for very busy hosts. */
  readonly limitMs?: number;
  readonly logger?: Logger;
};

type Entry = ContainerRecord & {
  readonly id: string;
  readonly bundle: string;
  readonly exit: Promise<ExitStatus>;
  exited?: ExitStatus;
};

/** How long conmon may copy output after the container's first process has ended. Then conmon is killed. */
const OUTPUT_DRAIN_MS = 10_000;
/** A process that still runs so long after SIGKILL hangs in the kernel. */
const KILL_LIMIT_MS = 10_000;
/** The delay before another attempt to watch a container. */
const RETRY_MS = 1000;
/** Longer ones of Node.js end at once. */
const LONGEST_TIMER_MS = 2 ** 31 - 1;
const SIGKILL = 9;
const SIGTERM = 15;
const BOOT_ID = readFileSync("/proc/sys/kernel/random/boot_id", "latin1").trim();

/**
 * Opens the runtime, adopts the containers of an earlier agent, and removes those that it had not finished creating.
 */
export const openRuntime = async (options: CrunOptions): Promise<CrunRuntime> => {
  const runtime = new CrunRuntime(options);
  await runtime.list();
  return runtime;
};

export class CrunRuntime implements Runtime {
  readonly #options: Required<CrunOptions>;
  readonly #crunRoot: string;
  readonly #cgroups = detectCgroups();
  readonly #host: ReturnType<typeof hostFacts>;
  readonly #entries = new Map<string, Entry>();
  /** The compiled BPF program of each seccomp profile. There is one profile per set of capabilities in use. */
  readonly #filters = new Map<string, string>();
  readonly #creating = new Set<string>();
  readonly #watches = new Set<ProcessWatch>();
  readonly #rotations = new Map<string, Rotation>();

  constructor(options: CrunOptions) {
    this.#options = {
      crunPath: "/usr/bin/crun",
      conmonPath: "/usr/bin/conmon",
      limitMs: 120_000,
      logger: silentLogger,
      ...options,
    };
    this.#crunRoot = join(options.stateDir, ".crun");
    this.#host = hostFacts(options.cgroupParent);
    mkdirSync(this.#crunRoot, { recursive: true, mode: 0o700 });
    // A killed agent may have left files. They can go, because crun reads them when an exec starts.
    rmSync(options.execDir, { recursive: true, force: true });
    mkdirSync(options.execDir, { recursive: true, mode: 0o700 });
  }

  async create(spec: ContainerSpec): Promise<{ pid: number }> {
    const { devices, edits } = await resolveCdi(spec.devices);
    const bundle = this.#bundle(spec.id);
    if (existsSync(bundle))
      throw fieldError("name_conflict", "id", `container ${spec.id} already exists`, "Remove it first");
    if (spec.init && !this.#host.initPath) {
      const remedy = "Install tini or catatonit on the node, or disable init";
      throw fieldError("unsupported", "init", "this node has no init program for containers", remedy);
    }
    const read = (path: string) => readRootfsFile(spec.rootfs, path);
    const user = resolveUser(spec.user, read("/etc/passwd"), read("/etc/group"), spec.groups);
    const granted = grantedDevices({ privileged: spec.privileged, devices });
    const memoryPath = this.#memoryPath(spec);
    const plain = withNestedMounts(ociConfig(spec, user, this.#host, granted, memoryPath));
    const config = withDiskLimits(withCdiEdits(plain, edits), spec.diskLimits, spec.deviceWeights);
    this.#creating.add(spec.id);
    try {
      mkdirSync(bundle, { mode: 0o700 });
      if (spec.sharedMemory?.mode === "shareable") mountShareable(bundle, spec.sharedMemory.sizeBytes);
      openExitDir(this.#options.exitDir);
      writeFileSync(join(bundle, "config.json"), JSON.stringify(this.#withCompiledFilter(config)));
      const { pid, conmon } = await createWithConmon({
        conmonPath: this.#options.conmonPath,
        crunPath: this.#options.crunPath,
        crunRoot: this.#crunRoot,
        id: spec.id,
        bundle,
        exitDir: this.#options.exitDir,
        logPath: spec.logLimits && spec.logPath,
        tty: spec.tty,
        openStdin: spec.openStdin,
        stdinOnce: spec.stdinOnce,
        limitMs: this.#options.limitMs,
      });
      setDiskWeight(this.#cgroups, this.#cgroup(spec.id), spec.limits.diskWeight ?? 0);
      const record: ContainerRecord = {
        bootId: BOOT_ID,
        container: { pid, startTicks: startTicks(pid) ?? 0 },
        conmon: { pid: conmon.pid, startTicks: startTicks(conmon.pid) ?? 0 },
        stopSignal: spec.stopSignal,
        logPath: spec.logPath,
        logLimits: spec.logLimits,
        labels: spec.labels,
        hasStartHooks: (config.hooks?.poststart?.length ?? 0) > 0,
        hasOwnSeccomp: typeof spec.seccomp === "object",
        hasDefaultTerm: spec.tty && !spec.env.some(isTerm),
        memoryPath: spec.mounts.some(({ target }) => target === SHARED_MEMORY) ? "" : memoryPath,
      };
      writeRecord(bundle, record);
      // Users could fill the memory with their own profiles.
      if (!record.hasOwnSeccomp) this.#keepCompiledFilter(spec.id, config);
      this.#adopt(spec.id, record);
      return { pid };
    } catch (e) {
      await this.#forget(spec.id);
      throw e;
    } finally {
      this.#creating.delete(spec.id);
    }
  }

  /** The folder of the node that becomes /dev/shm, or "". Throws `conflict` if another container does not share its own. */
  #memoryPath({ id, sharedMemory }: ContainerSpec): string {
    if (sharedMemory?.mode === "host") return SHARED_MEMORY;
    if (sharedMemory?.mode === "shareable") return shareablePath(this.#bundle(id));
    if (sharedMemory?.mode !== "container") return "";
    const { memoryPath = "" } = this.#running(sharedMemory.owner);
    if (memoryPath === "")
      throw fieldError(
        "conflict",
        "ipc",
        "the other container has non-shareable IPC",
        "Create it with --ipc shareable, and without a mount at /dev/shm",
      );
    if (existsSync(memoryPath)) return memoryPath;
    const reason = "the other container uses the memory of one that has ended";
    throw fieldError("conflict", "ipc", reason, "Restart both");
  }

  /**
   * A created container waits for a byte on a FIFO. `crun start` sends it, and then runs hooks. Without hooks, this does the
   * same, which takes a fifth of the time that it takes to start another program.
   */
  async start(id: string): Promise<void> {
    const { hasStartHooks } = this.#entry(id);
    if (hasStartHooks !== false || !continueContainer(this.#startFifo(id)))
      await this.#run(`failed to start container ${id}`, "start", id);
  }

  #startFifo(id: string): string {
    return join(this.#crunRoot, id, START_FIFO);
  }

  async signal(id: string, signal: string): Promise<void> {
    sendSignal(this.#entry(id).container, signalNumber(signal));
  }

  async stop(id: string, graceMs: number, signal = "", unrecordedSignal = ""): Promise<ExitStatus> {
    const entry = this.#entry(id);
    freeze(this.#cgroups, this.#cgroup(id), false);
    const name = signal || (entry.stopSignal ?? unrecordedSignal);
    // The user's process can't handle a signal before it runs.
    const number = this.#isStarted(id) ? (parseSignal(name) ?? SIGTERM) : SIGKILL;
    sendSignal(entry.container, number);
    return this.#orKill(entry.exit, Math.min(graceMs, LONGEST_TIMER_MS), id, entry.container);
  }

  async pause(id: string, isPaused: boolean): Promise<void> {
    this.#running(id);
    if (!freeze(this.#cgroups, this.#cgroup(id), isPaused))
      throw new TswarmError("unsupported", "the kernel of this node can't freeze control groups");
  }

  async limit(id: string, limits: Limits): Promise<void> {
    this.#running(id);
    setLimits(this.#cgroups, this.#cgroup(id), limits);
  }

  attach(id: string): AttachHandle {
    const { bundle } = this.#entry(id);
    return attachToConmon(bundle);
  }

  wait(id: string): Promise<ExitStatus> {
    return this.#entry(id).exit;
  }

  async remove(id: string): Promise<void> {
    const isRecorded = this.#isRecorded(id);
    if (!isRecorded && !existsSync(this.#bundle(id)) && !existsSync(join(this.#crunRoot, id))) return;
    if (isRecorded) {
      const entry = this.#entry(id);
      freeze(this.#cgroups, this.#cgroup(id), false);
      await this.#orKill(entry.exit, 0, id, entry.container);
    }
    await this.#forget(id);
  }

  async list(): Promise<ContainerInfo[]> {
    const ids = this.#ids().filter((id) => !this.#creating.has(id));
    for (const id of ids.filter((id) => !this.#isRecorded(id))) {
      this.#options.logger.warn("removing container without a record", { container: id });
      // On a read-only disk, its files stay. The agent must start nevertheless, so that others can be stopped.
      await this.#forget(id).catch((error) =>
        this.#options.logger.warn("failed to remove container", { container: id, error }),
      );
    }
    const known = ids.filter((id) => this.#isRecorded(id));
    return Promise.all(known.map((id) => this.#info(this.#entry(id))));
  }

  async exec(id: string, spec: ExecSpec) {
    const target = this.#execTarget(id);
    const noteOomKills = watchOomKillsOfExec(this.#memory(id, this.#entry(id)));
    const handle = await startExec(target, spec);
    // The caller gets the errors of `exit`. Without the note, only the reason of the container's end is less exact.
    handle.exit.then(noteOomKills).catch(() => {});
    return handle;
  }

  #memory(id: string, { container }: ContainerRecord): MemoryOfContainer {
    return { bundle: this.#bundle(id), pid: container.pid, kills: () => oomKills(this.#cgroups, this.#cgroup(id)) };
  }

  hook(id: string, name: string, spec: ExecSpec): HookRun {
    return runHook(this.#execTarget(id), join(this.#bundle(id), name), spec);
  }

  #config({ bundle, hasDefaultTerm }: Entry): OciConfig {
    const config = parseConfig(readFileSync(join(bundle, "config.json"), "utf8"));
    // Format 1 has no score.
    const oomScoreAdj = config.process.oomScoreAdj ?? Math.max(0, this.#host.minOomScoreAdj);
    const env = config.process.env.filter((variable) => !(hasDefaultTerm && isTerm(variable)));
    return { ...config, process: { ...config.process, env, oomScoreAdj } };
  }

  #execTarget(id: string): ExecTarget {
    const entry = this.#running(id);
    const config = this.#config(entry);
    const crun = (logPath: string) => [this.#options.crunPath, `--root=${this.#crunRoot}`, `--log=${logPath}`, "exec"];
    return {
      id,
      crun,
      folder: this.#options.execDir,
      process: config.process,
      capabilities: this.#host.capabilities,
      root: `/proc/${entry.container.pid}/root`,
    };
  }

  probe(id: string, args: readonly string[]) {
    if (this.#entries.get(id)?.hasOwnSeccomp) return createExecProbe(() => this.exec(id, { args }));
    const processes = () => cgroupProcesses(this.#cgroups, this.#cgroup(id));
    const entrance = () => {
      const entry = this.#running(id);
      const cgroupFiles = joinFiles(this.#cgroups, this.#cgroup(id));
      const { process, linux } = this.#config(entry);
      const filterPath = linux.seccomp && join(this.#crunRoot, id, "seccomp.bpf");
      return entranceOf(entry.container, process, cgroupFiles, filterPath);
    };
    return createProbe(args, { entrance, processes });
  }

  async pids(id: string): Promise<number[]> {
    this.#entry(id);
    return cgroupProcesses(this.#cgroups, this.#cgroup(id));
  }

  async stats(id: string, withDetails = false) {
    this.#entry(id);
    const stats = cgroupStats(this.#cgroups, this.#cgroup(id));
    if (!withDetails) return stats;
    const group = [this.#cgroups, this.#cgroup(id)] as const;
    return { ...stats, memoryDetails: memoryDetails(...group), cpuDetails: cpuDetails(...group) };
  }

  /** Gives containers the current sockets of `folder`, if they have mounted former ones. Logs failures. */
  async remountSockets(folder: string): Promise<void> {
    for (const entry of [...this.#entries.values()].filter(({ container }) => isAlive(container)))
      try {
        await remountSockets(entry.container, this.#config(entry).mounts, folder);
      } catch (error) {
        this.#options.logger.warn("failed to give container the new socket", { container: entry.id, error });
      }
  }

  close(): void {
    for (const watch of this.#watches) watch.close();
    this.#watches.clear();
    for (const rotation of this.#rotations.values()) rotation.close();
    this.#rotations.clear();
    this.#entries.clear();
  }

  /** Removes all containers, their parent cgroup and all files. Only the empty state directory stays. */
  async teardown(): Promise<void> {
    await Promise.all(this.#ids().map((id) => this.remove(id)));
    removeStrayFiles(this.#cgroups, `/${this.#options.cgroupParent}`);
    removeEmptyCgroup(this.#cgroups, `/${this.#options.cgroupParent}`);
    const { execDir, exitDir } = this.#options;
    for (const folder of [this.#crunRoot, execDir]) rmSync(folder, { recursive: true, force: true });
    removeExitDir(exitDir);
    this.close();
  }

  /** The ids of all containers. One that has lost its directory is still in crun's state. */
  #ids(): string[] {
    const folders = [this.#options.stateDir, this.#crunRoot].filter(existsSync);
    const names = folders.flatMap((folder) => readdirSync(folder));
    return [...new Set(names)].filter((name) => !name.startsWith("."));
  }

  #bundle(id: string): string {
    if (!/^[A-Za-z0-9][A-Za-z0-9_.-]*$/.test(id))
      throw fieldError(
        "invalid",
        "id",
        `"${id}" is not a container id`,
        "Use letters, digits, dots, dashes and underscores",
      );
    return join(this.#options.stateDir, id);
  }

  #cgroup(id: string): string {
    return cgroupPathOf(this.#options.cgroupParent, id);
  }

  #run(failure: string, ...args: string[]): Promise<void> {
    const { crunPath, limitMs } = this.#options;
    return runProgram(failure, [crunPath, `--root=${this.#crunRoot}`, ...args], limitMs);
  }

  /** A created container waits on a FIFO until `crun start` opens and removes it. */
  #isStarted(id: string): boolean {
    return !existsSync(this.#startFifo(id));
  }

  /** Whether the container was completely created. */
  #isRecorded(id: string): boolean {
    return this.#entries.has(id) || readRecord(this.#bundle(id)) !== undefined;
  }

  #entry(id: string): Entry {
    const known = this.#entries.get(id);
    if (known) return known;
    const record = readRecord(this.#bundle(id));
    if (!record) throw new TswarmError("not_found", `container ${id} does not exist on this node`);
    if (record.bootId === BOOT_ID) {
      this.#finishStart(id, record);
      return this.#adopt(id, record);
    }
    const ended = { pid: record.container.pid, startTicks: -1 };
    return this.#adopt(id, { ...record, container: ended, conmon: ended });
  }

  #finishStart(id: string, { container }: ContainerRecord): void {
    try {
      if (this.#isStarted(id)) finishInterruptedStart(container);
    } catch (error) {
      this.#options.logger.warn("failed to finish the start of a container, killing it", { container: id, error });
      sendSignal(container, SIGKILL);
    }
  }

  #running(id: string): Entry {
    const entry = this.#entry(id);
    if (isAlive(entry.container) && this.#isStarted(id)) return entry;
    throw fieldError("conflict", "container", `container ${id} is not running`, "Choose a running container");
  }

  #adopt(id: string, record: ContainerRecord): Entry {
    const entry: Entry = { ...record, id, bundle: this.#bundle(id), exit: this.#exitOf(id, record) };
    void entry.exit.then((exit) => {
      entry.exited = exit;
      this.#rotations.get(id)?.close();
    });
    this.#entries.set(id, entry);
    if (record.logLimits && isAlive(entry.conmon)) this.#rotations.set(id, this.#rotateLog(entry, record.logLimits));
    return entry;
  }

  /**
   * Passes crun the compiled seccomp filter of an earlier container with the same profile. Compiling takes libseccomp
   * 10 ms, nearly half of a container's creation. crun stores the compiled program in its state and accepts one in an
   * annotation. Without the annotation it compiles `linux.seccomp`. So every container has a filter, unless it is
   * privileged.
   */
  #withCompiledFilter(config: OciConfig): OciConfig {
    const { seccomp } = config.linux;
    const compiled = seccomp && this.#filters.get(JSON.stringify(seccomp));
    if (!compiled) return config;
    return { ...config, annotations: { ...config.annotations, "run.oci.seccomp_bpf_data": compiled } };
  }

  #keepCompiledFilter(id: string, config: OciConfig): void {
    if (config.linux.seccomp === undefined) return;
    const key = JSON.stringify(config.linux.seccomp);
    const path = join(this.#crunRoot, id, "seccomp.bpf");
    if (!this.#filters.has(key) && existsSync(path)) this.#filters.set(key, readFileSync(path, "base64"));
  }

  #rotateLog({ id, logPath, bundle, conmon }: Entry, limits: LogLimits): Rotation {
    const onError = (error: unknown) => this.#options.logger.warn("failed to rotate log", { container: id, error });
    return startLogRotation({
      path: logPath,
      ...limits,
      reopen: () => reopenLog(bundle),
      isOpen: (file) => hasOpen(conmon.pid, file),
      onError,
    });
  }

  /**
   * Resolves when the container has ended. conmon writes the exit code before it ends. A conmon that hangs is killed
   * after the container has ended.
   */
  async #exitOf(id: string, record: ContainerRecord): Promise<ExitStatus> {
    let wereBothGone: boolean | undefined;
    for (;;) {
      try {
        wereBothGone ??= !isAlive(record.conmon) && !isAlive(record.container);
        const killed = await this.#waitForContainer(id, record);
        await this.#orKill(this.#waitForEnd(record.conmon), OUTPUT_DRAIN_MS, id, record.conmon);
        // The conmon of format 1 writes to the bundle.
        const exit = readExit(join(this.#options.exitDir, id)) ?? readExit(join(this.#bundle(id), "exit"));
        const exitCode = exit?.code ?? 255;
        const why = killed || (exit === undefined ? this.#lostExitReason(record, wereBothGone) : "");
        let reason = why === "" ? undefined : taskError("interrupted", { reason: why, exitCode });
        if (ranOutOfMemory(this.#memory(id, record), exit?.code)) reason = taskError("out_of_memory", { exitCode });
        if (exit !== undefined) return { ...exit, reason };
        this.#options.logger.warn("exit code of container is unknown", { container: id, reason: why });
        return { code: exitCode, at: Date.now(), reason, nodeRestarted: wereBothGone };
      } catch (error) {
        // For example EMFILE. The container may still be running.
        this.#options.logger.warn("failed to watch container, retrying", { container: id, error });
        await sleep(RETRY_MS, undefined, { ref: false });
      }
    }
  }

  /** @param wereBothGone the container and conmon have ended while no agent was running */
  #lostExitReason({ bootId }: ContainerRecord, wereBothGone: boolean): string {
    if (bootId !== BOOT_ID) return "the node was restarted";
    // The boot id outlasts a soft reboot, and the restart of a node that is itself a container.
    if (wereBothGone) return "the node was restarted, or its processes were killed";
    return `the exit code is unknown, because conmon has not written it to ${this.#options.exitDir}`;
  }

  /**
   * Resolves when the container's first process has ended. Without conmon nobody reads its output, and most programs
   * fail when they write some. So a container whose conmon has ended is killed, and the reason returned.
   */
  async #waitForContainer(id: string, { container, conmon }: ContainerRecord): Promise<string> {
    const ended = this.#waitForEnd(container);
    await Promise.race([ended, this.#waitForEnd(conmon)]);
    if (!isAlive(container)) return "";
    this.#options.logger.error("conmon has ended before its container, killing the container", { container: id });
    sendSignal(container, SIGKILL);
    await ended;
    return "conmon, which records the output, has ended";
  }

  /**
   * Returns `end`. Kills a process of the container if that takes longer than `delayMs`. Rejects with `unavailable` if the
   * process survives this, for example because it waits for a disk or a server that does not answer.
   */
  #orKill<T>(end: Promise<T>, delayMs: number, id: string, process: ProcessId): Promise<T> {
    const survived = Promise.withResolvers<never>();
    const attempt = (work: () => void): void => {
      try {
        work();
      } catch (error) {
        // For example EMFILE.
        this.#options.logger.warn("failed to kill container, retrying", { container: id, error });
        timer = setTimeout(attempt, RETRY_MS, work);
      }
    };
    const kill = (): void => {
      sendSignal(process, SIGKILL);
      timer = setTimeout(attempt, KILL_LIMIT_MS, check);
    };
    const check = (): void => {
      if (!isAlive(process)) return;
      const what = `process ${process.pid} has not ended ${KILL_LIMIT_MS / 1000} s after SIGKILL`;
      survived.reject(
        new TswarmError("unavailable", `${what}. It may wait for a disk or a server that does not answer.`),
      );
    };
    let timer = setTimeout(attempt, delayMs, kill);
    return Promise.race([end, survived.promise]).finally(() => clearTimeout(timer));
  }

  async #waitForEnd(process: ProcessId): Promise<void> {
    if (!isAlive(process)) return;
    await new Promise<void>((resolve) => {
      const watch = watchProcess(process.pid, () => {
        this.#watches.delete(watch);
        resolve();
      });
      this.#watches.add(watch);
    });
  }

  async #info(entry: Entry): Promise<ContainerInfo> {
    const { id, logPath, labels, container } = entry;
    const running = isAlive(container) || isAlive(entry.conmon);
    if (running && !entry.exited)
      return { id, logPath, labels, pid: container.pid, state: this.#isStarted(id) ? "running" : "created" };
    return { id, logPath, labels, pid: container.pid, state: "exited", exit: await entry.exit };
  }

  async #forget(id: string): Promise<void> {
    const deleted = this.#run(`failed to delete container ${id}`, "delete", "--force", id);
    await deleted.catch((e) => {
      // crun has no state when the container was never created, or when an earlier attempt deleted it.
      if (!existsSync(join(this.#crunRoot, id))) return;
      if (TswarmError.from(e).code === "unavailable") throw e;
      // crun can't read a damaged state. The rest of this method does its work.
      this.#options.logger.warn("crun failed to delete container, removing its state", { container: id, error: e });
    });
    removeStrayFiles(this.#cgroups, this.#cgroup(id));
    // crun only removes the cgroup if it has state of the container.
    freeze(this.#cgroups, this.#cgroup(id), false);
    await endCgroup(this.#cgroups, this.#cgroup(id));
    rmSync(join(this.#crunRoot, id), { recursive: true, force: true });
    this.#rotations.get(id)?.close();
    this.#rotations.delete(id);
    rmSync(join(this.#options.exitDir, id), { force: true });
    unmountShareable(this.#bundle(id));
    rmSync(this.#bundle(id), { recursive: true, force: true });
    this.#entries.delete(id);
  }
}
