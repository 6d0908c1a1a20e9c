// Runs containers with crun, each under its own conmon. The state that must survive the agent is in one directory per
// container:
//   <stateDir>/<id>/   config.json, record.json (the container's processes), ctl (conmon's FIFO)
//   <stateDir>/.crun/  crun's own state
//   <exitDir>/<id>     the exit code, written by conmon
//
// The runtime starts conmon and crun create for each container, and crun start and crun delete for a few. It watches processes
// with pidfds. The record is written after the container was created. A container without a readable record is therefore
// left over from an agent that ended during a creation, or its directory was lost. `list` ends and removes it.

import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fieldError, TswarmError } from "#base/errors.ts";
import { isAlive, processId, SIGKILL, sendSignal, signalNumber } from "#base/linux/pidfd.ts";
import { findProgram } from "#base/linux/spawn.ts";
import { type Logger, silentLogger } from "#base/log.ts";
import { parseSignal } from "#base/signal.ts";
import { AppArmorProfiles } from "#node-agent/containers/apparmor/profiles.ts";
import { type Rotation, startLogRotation } from "#node-agent/containers/logs/rotate.ts";
import { holdGroup, releaseStaleHold } from "#node-agent/containers/runtime/hold.ts";
import { inUserNamespace, setOtherSysctls } from "#node-agent/containers/runtime/oci/user-namespace.ts";
import type { LogLimits } from "#specs/container/logging.ts";
import { attachToConmon } from "./attach.ts";
import { configOf, readConfig } from "./bundle-config.ts";
import { resolveCdi } from "./cdi.ts";
import {
  cgroupProcesses,
  cgroupStats,
  copyCpuLimits,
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
import { createWithConmon, explainInitFailure, hasOpen, reopenLog } from "./conmon.ts";
import { BOOT_ID, type ContainerRecord, readRecord, writeRecord } from "./container-record.ts";
import { Crun } from "./crun.ts";
import { entranceOf, mayEnter } from "./enter.ts";
import { type ExecTarget, startExec } from "./exec.ts";
import { createExecProbe } from "./exec-probe.ts";
import { openExitDir, removeExitDir } from "./exit-dir.ts";
import { ExitWatcher } from "./exit-watcher.ts";
import { runHook } from "./hook.ts";
import { hostFacts } from "./host-facts.ts";
import { JOB_GROUP } from "./job-group.ts";
import { chargeLogging, logGroupOf } from "./log-group.ts";
import { watchMemoryEvents } from "./memory-events.ts";
import { cgroupPathOf, isTerm, SHARED_MEMORY } from "./oci/bundle.ts";
import { deniesUnfilteredSockets } from "./oci/seccomp.ts";
import { type MemoryOfContainer, type OomWatch, watchOomKills, watchOomKillsOfExec } from "./out-of-memory.ts";
import { createProbe } from "./probe.ts";
import { remountSockets } from "./remount.ts";
import type {
  AttachHandle,
  ContainerInfo,
  ContainerSpec,
  Created,
  ExecSpec,
  ExitStatus,
  HookRun,
  Limits,
  Runtime,
} from "./runtime.ts";
import { memoryPathOf, mountShareable, unmountShareable } from "./shared-memory.ts";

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
  /** Undefined if the container had ended before this agent started. */
  readonly oomWatch: OomWatch | undefined;
  exited?: ExitStatus;
  /** Resolves when conmon has moved to its own control group. */
  charged?: Promise<void>;
};

/** Longer ones of Node.js end at once. */
const LONGEST_TIMER_MS = 2 ** 31 - 1;
const SIGTERM = 15;
/** Moving a process delays all starts of processes on the host. So it waits until a burst of starts is over, and skips short runs. */
const CHARGE_LOGGING_MS = 1_000;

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
  readonly #crun: Crun;
  readonly #exits: ExitWatcher;
  readonly #appArmor: AppArmorProfiles;
  readonly #cgroups = detectCgroups();
  readonly #host: ReturnType<typeof hostFacts>;
  readonly #entries = new Map<string, Entry>();
  readonly #creating = new Set<string>();
  readonly #rotations = new Map<string, Rotation>();

  constructor(options: CrunOptions) {
    this.#options = {
      crunPath: findProgram("crun") ?? "/usr/bin/crun",
      conmonPath: findProgram("conmon") ?? "/usr/bin/conmon",
      limitMs: 120_000,
      logger: silentLogger,
      ...options,
    };
    this.#crun = new Crun(join(options.stateDir, ".crun"), this.#options);
    this.#appArmor = new AppArmorProfiles(this.#options.logger);
    this.#exits = new ExitWatcher(options.exitDir, this.#options.logger);
    this.#host = hostFacts(options.cgroupParent);
    // A killed agent may have left files. They can go, because crun reads them when an exec starts.
    rmSync(options.execDir, { recursive: true, force: true });
    mkdirSync(options.execDir, { recursive: true, mode: 0o700 });
  }

  async create(spec: ContainerSpec): Promise<Created> {
    const apparmorProfile = await this.#appArmor.prepare(spec.appArmor);
    const cdi = await resolveCdi(spec.devices);
    const bundle = this.#bundle(spec.id);
    if (existsSync(bundle))
      throw fieldError("name_conflict", "id", `container ${spec.id} already exists`, "Remove it first");
    const memoryPath = memoryPathOf(spec, bundle, (owner) => this.#running(owner).memoryPath);
    const plain = configOf(spec, this.#host, cdi, memoryPath);
    this.#creating.add(spec.id);
    try {
      mkdirSync(bundle, { mode: 0o700 });
      if (spec.sharedMemory?.mode === "shareable")
        mountShareable(bundle, spec.sharedMemory.sizeBytes, spec.users?.firstId);
      const { config, warning } = spec.users ? inUserNamespace(plain, spec.users) : { config: plain };
      config.process.apparmorProfile = apparmorProfile;
      openExitDir(this.#options.exitDir);
      writeFileSync(join(bundle, "config.json"), JSON.stringify(this.#crun.withCompiledFilter(config)));
      const { pid, conmon } = await createWithConmon({
        ...this.#options,
        crunPath: this.#crun.sealedPath(),
        crunRoot: this.#crun.root,
        id: spec.id,
        bundle,
        logPath: spec.logLimits && spec.logPath,
        tty: spec.tty,
        openStdin: spec.openStdin,
        stdinOnce: spec.stdinOnce,
      });
      if (spec.users) await setOtherSysctls(pid, spec.sysctls);
      setDiskWeight(this.#cgroups, this.#cgroup(spec.id), spec.limits.diskWeight ?? 0);
      const record: ContainerRecord = {
        bootId: BOOT_ID,
        container: processId(pid),
        conmon: processId(conmon.pid),
        stopSignal: spec.stopSignal,
        logPath: spec.logPath,
        logLimits: spec.logLimits,
        labels: spec.labels,
        hasStartHooks: (config.hooks?.poststart?.length ?? 0) > 0,
        hasStopHooks: (config.hooks?.poststop?.length ?? 0) > 0,
        hasOwnSeccomp: typeof spec.seccomp === "object",
        hasDefaultTerm: spec.tty && !spec.env.some(isTerm),
        memoryPath: spec.mounts.some(({ target }) => target === SHARED_MEMORY) ? "" : memoryPath,
      };
      writeRecord(bundle, record);
      // Users could fill the memory with their own profiles.
      if (!record.hasOwnSeccomp) this.#crun.keepCompiledFilter(spec.id, config);
      this.#adopt(spec.id, record);
      return { pid, warning };
    } catch (e) {
      this.#crun.clearCache();
      await this.#forget(spec.id);
      throw spec.init && spec.mounts.some(({ readOnly }) => readOnly) ? explainInitFailure(e) : e;
    } finally {
      this.#creating.delete(spec.id);
    }
  }

  async start(id: string): Promise<void> {
    await this.#crun.start(id, this.#entry(id));
  }

  async signal(id: string, signal: string): Promise<void> {
    sendSignal(this.#entry(id).container, signalNumber(signal));
  }

  async stop(id: string, graceMs: number, signal = ""): Promise<ExitStatus> {
    const entry = this.#entry(id);
    freeze(this.#cgroups, this.#cgroup(id), false);
    const name = signal || entry.stopSignal;
    // The user's process can't handle a signal before it runs.
    const number = this.#crun.isStarted(id) ? (parseSignal(name) ?? SIGTERM) : SIGKILL;
    sendSignal(entry.container, number);
    return this.#exits.orKill(entry.exit, Math.min(graceMs, LONGEST_TIMER_MS), id, entry.container);
  }

  async pause(id: string, isPaused: boolean): Promise<void> {
    this.#running(id);
    if (!freeze(this.#cgroups, this.#cgroup(id), isPaused))
      throw new TswarmError("unsupported", "the kernel of this node can't freeze control groups");
  }

  async hold(id: string, limitMs: number) {
    this.#running(id);
    return holdGroup(this.#cgroups, this.#cgroup(id), this.#bundle(id), limitMs);
  }

  async limit(id: string, limits: Limits): Promise<void> {
    this.#running(id);
    const group = this.#cgroup(id);
    setLimits(this.#cgroups, group, { ...limits, pids: limits.pids || this.#host.defaultPids });
    copyCpuLimits(this.#cgroups, group, logGroupOf(group));
  }

  attach(id: string): AttachHandle {
    const { bundle } = this.#entry(id);
    return attachToConmon(bundle);
  }

  wait(id: string, onOomKills?: (count: number) => void): Promise<ExitStatus> {
    const { exit, oomWatch } = this.#entry(id);
    if (onOomKills) oomWatch?.listen(onOomKills);
    return exit;
  }

  async remove(id: string): Promise<void> {
    const isRecorded = this.#isRecorded(id);
    if (!isRecorded && !existsSync(this.#bundle(id)) && !existsSync(join(this.#crun.root, id))) return;
    if (isRecorded) {
      const entry = this.#entry(id);
      freeze(this.#cgroups, this.#cgroup(id), false);
      await this.#exits.orKill(entry.exit, 0, id, entry.container);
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
    for (const id of known) releaseStaleHold(this.#cgroups, this.#cgroup(id), this.#bundle(id));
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

  #execTarget(id: string): ExecTarget {
    const entry = this.#running(id);
    const config = readConfig(entry.bundle, entry);
    // crun sets oom_score_adj only for a container's first process. Without choom, an exec would inherit the
    // agent's.
    const choom = ["choom", "-n", `${config.process.oomScoreAdj}`, "--"];
    const crun = (logPath: string, root?: string) => [
      ...choom,
      ...this.#crun.command([`--log=${logPath}`, "exec"], root),
    ];
    return {
      id,
      crun,
      copyStateAs: (uid, root) => this.#crun.copyStateAs(id, uid, root),
      folder: this.#options.execDir,
      process: config.process,
      hasUserNamespace: config.linux.uidMappings !== undefined,
      capabilities: this.#host.capabilities,
      root: `/proc/${entry.container.pid}/root`,
    };
  }

  probe(id: string, args: readonly string[]) {
    if (this.#entries.get(id)?.hasOwnSeccomp || !mayEnter()) return createExecProbe(() => this.exec(id, { args }));
    const processes = () => cgroupProcesses(this.#cgroups, this.#cgroup(id));
    const entrance = () => {
      const entry = this.#running(id);
      const cgroupFiles = joinFiles(this.#cgroups, this.#cgroup(id));
      const { process, linux } = readConfig(entry.bundle, entry);
      const filterPath = linux.seccomp && this.#crun.filterPath(id);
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

  /** About how many bytes each container has logged since this agent's start. */
  loggedBytes(): Map<string, number> {
    return new Map(this.#rotations.entries().map(([id, rotation]) => [id, rotation.writtenBytes()]));
  }

  /** Whether a container runs, and may open sockets that send past the filters on its own links. */
  hasUnfilteredSockets(id: string): boolean {
    const entry = this.#entries.get(id);
    if (entry === undefined || !isAlive(entry.container)) return false;
    const { process, linux } = readConfig(entry.bundle, entry);
    if (!process.capabilities.bounding.includes("CAP_NET_RAW")) return false;
    return entry.hasOwnSeccomp || linux.seccomp === undefined || !deniesUnfilteredSockets(linux.seccomp);
  }

  /** Gives containers the current sockets of `folder`, if they have mounted former ones. Logs failures. */
  async remountSockets(folder: string): Promise<void> {
    for (const entry of [...this.#entries.values()].filter(({ container }) => isAlive(container)))
      try {
        await remountSockets(entry.container, readConfig(entry.bundle, entry).mounts, folder);
      } catch (error) {
        this.#options.logger.warn("failed to give container the new socket", { container: entry.id, error });
      }
  }

  close(): void {
    this.#exits.close();
    for (const rotation of this.#rotations.values()) rotation.close();
    this.#rotations.clear();
    for (const { oomWatch } of this.#entries.values()) oomWatch?.close();
    this.#entries.clear();
  }

  /** Removes all containers, their parent cgroup and all files. Only the empty state directory stays. */
  async teardown(): Promise<void> {
    await Promise.all(this.#ids().map((id) => this.remove(id)));
    removeStrayFiles(this.#cgroups, `/${this.#options.cgroupParent}`);
    for (const group of [`/${JOB_GROUP}`, ""])
      removeEmptyCgroup(this.#cgroups, `/${this.#options.cgroupParent}${group}`);
    const { execDir, exitDir } = this.#options;
    for (const folder of [this.#crun.root, execDir]) rmSync(folder, { recursive: true, force: true });
    removeExitDir(exitDir);
    this.close();
  }

  /** The ids of all containers. One that has lost its directory is still in crun's state. */
  #ids(): string[] {
    const folders = [this.#options.stateDir, this.#crun.root].filter(existsSync);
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
      this.#crun.finishStart(id, record);
      return this.#adopt(id, record);
    }
    const ended = { pid: record.container.pid, startTicks: -1 };
    return this.#adopt(id, { ...record, container: ended, conmon: ended });
  }

  #running(id: string): Entry {
    const entry = this.#entry(id);
    if (isAlive(entry.container) && this.#crun.isStarted(id)) return entry;
    throw fieldError("conflict", "container", `container ${id} is not running`, "Choose a running container");
  }

  #adopt(id: string, record: ContainerRecord): Entry {
    const ended = this.#exits.exitOf(id, record, this.#memory(id, record)).then(async (exit) => {
      await this.#rotations.get(id)?.finish();
      return exit;
    });
    const oomWatch = isAlive(record.container) ? this.#watchOomKills(id, record) : undefined;
    const entry: Entry = { ...record, id, bundle: this.#bundle(id), exit: ended, oomWatch };
    void entry.exit.then((exit) => {
      oomWatch?.close();
      entry.exited = exit;
    });
    this.#entries.set(id, entry);
    if (record.logLimits && isAlive(entry.conmon)) this.#rotations.set(id, this.#rotateLog(entry, record.logLimits));
    setTimeout(() => this.#chargeLogging(entry), CHARGE_LOGGING_MS).unref();
    return entry;
  }

  #chargeLogging(entry: Entry): void {
    const { id, conmon } = entry;
    if (this.#entries.get(id) !== entry || !isAlive(conmon)) return;
    entry.charged = chargeLogging(this.#cgroups, this.#cgroup(id), conmon).catch((error) => {
      if (isAlive(conmon))
        this.#options.logger.warn("failed to move conmon out of the agent's control group", { container: id, error });
    });
  }

  #watchOomKills(id: string, record: ContainerRecord): OomWatch {
    return watchOomKills(
      this.#memory(id, record),
      (onEvent) => watchMemoryEvents(this.#cgroups, this.#cgroup(id), onEvent),
      (error) => this.#options.logger.warn("failed to watch for OOM kills", { container: id, error }),
    );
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

  async #info(entry: Entry): Promise<ContainerInfo> {
    const { id, logPath, labels, container } = entry;
    const running = isAlive(container) || isAlive(entry.conmon);
    if (running && !entry.exited)
      return { id, logPath, labels, pid: container.pid, state: this.#crun.isStarted(id) ? "running" : "created" };
    return { id, logPath, labels, pid: container.pid, state: "exited", exit: await entry.exit };
  }

  async #forget(id: string): Promise<void> {
    const group = [this.#cgroups, this.#cgroup(id)] as const;
    removeStrayFiles(...group);
    // crun is only needed for hooks, and for processes and groups that the container has left behind.
    if (this.#entries.get(id)?.hasStopHooks !== false || !removeEmptyCgroup(...group)) {
      await this.#crun.delete(id);
      // crun only removes the cgroup if it has state of the container.
      freeze(...group, false);
      await endCgroup(...group);
    }
    await this.#entries.get(id)?.charged;
    await endCgroup(this.#cgroups, logGroupOf(this.#cgroup(id)));
    rmSync(join(this.#crun.root, id), { recursive: true, force: true });
    this.#rotations.get(id)?.close();
    this.#rotations.delete(id);
    rmSync(join(this.#options.exitDir, id), { force: true });
    unmountShareable(this.#bundle(id));
    rmSync(this.#bundle(id), { recursive: true, force: true });
    this.#entries.delete(id);
  }
}
