// The interface between the agent and its container runtime. Containers have an id, and there is one call per state
// transition. `CrunRuntime` runs real containers, `FakeRuntime` is for tests of the agent. Containers keep running when
// the agent ends. `list` finds them again.

import type { Readable } from "node:stream";
import type { CodedText } from "#base/coded-text.ts";
import type { UserNamespace } from "#node-agent/containers/userns/namespace.ts";
import type { CpuDetails, MemoryDetails } from "#proto/gen/control.ts";
import type { Mount, ContainerSpec as Settings } from "#proto/gen/types.ts";
import type { LogLimits } from "#specs/container/logging.ts";
import type { SeccompProfile } from "#specs/container/seccomp-profile.ts";
import type { ProtectedPaths } from "#specs/container/system-paths.ts";

export type Limits = {
  /** 0: no limit. */
  readonly memoryBytes: number;
  /** Memory and swap together. -1: unlimited. 0: twice `memoryBytes`, as in Docker. */
  readonly memorySwapBytes?: number;
  /** 0 to 100. Undefined or negative: as on the host. */
  readonly memorySwappiness?: number | undefined;
  /** In billionths of a CPU: 1e9 is one CPU. 0: no limit. */
  readonly nanoCpus: number;
  /** Processes and threads; 0: no limit. */
  readonly pids: number;
  /** The weight when the CPUs are busy. 0: 1024, as in Docker. */
  readonly cpuShares?: number;
  /** CPUs and memory nodes, such as "0-2,4". Empty: all. */
  readonly cpusetCpus?: string;
  readonly cpusetMems?: string;
  /** From 10 to 1000: the share of busy disks. 0: the default of the kernel. */
  readonly diskWeight?: number;
};

export type FileMount = {
  /** The absolute path in the container. */
  readonly path: string;
  readonly hostPath: string;
  readonly readOnly?: boolean;
};

/** What a container has at /dev/shm, unless one of its mounts is there. */
export type SharedMemory =
  | { readonly mode: "none" | "host" }
  | { readonly mode: "shareable"; readonly sizeBytes: number }
  /** That of the running container with the id `owner`. */
  | { readonly mode: "container"; readonly owner: string };

/**
 * The settings of a container as its task has them (proto/v1/types.proto), except those that the agent has resolved. So a new
 * setting reaches the runtime without code.
 */
export type ContainerSpec = Resolved & Omit<Settings, keyof Resolved>;

/** What the agent has derived from the settings, the image and the node. */
type Resolved = {
  /** The task's id, which is also the container's id in the OCI runtime. */
  readonly id: string;
  readonly taskName: string;
  /** Absolute path of the mounted root filesystem. */
  readonly rootfs: string;
  /** An existing network namespace, or with an empty path a new one without links. "host" is the one in which the agent runs. */
  readonly netns:
    | {
        readonly path: string;
        /** The namespace belongs to another container, so it gets no default sysctls. */
        readonly isJoined?: boolean;
        /** Filters in the namespace restrict what it sends, so the container gets no sockets that skip them. */
        readonly isFiltered?: boolean;
      }
    | "host";
  readonly hostname: string;
  readonly args: readonly string[];
  /** NAME=value; PATH, HOME, HOSTNAME and, on a terminal, TERM have defaults. */
  readonly env: readonly string[];
  readonly cwd: string;
  /** "name|uid[:group|gid]". Names are looked up in the root filesystem. Empty: root. */
  readonly user: string;
  /** Such as "SIGTERM". SIGTERM is used for one that does not exist, because images may have any text. */
  readonly stopSignal: string;
  /** Of type bind and tmpfs. */
  readonly mounts: readonly Pick<
    Mount,
    "type" | "source" | "target" | "readOnly" | "tmpfsSizeBytes" | "tmpfsOptions" | "propagation" | "recursive"
  >[];
  readonly files: readonly FileMount[];
  readonly limits: Limits;
  /** Namespaces that are not the container's own: that of the node, or the one at a path. */
  readonly shared?: Readonly<Partial<Record<"pid" | "ipc" | "uts" | "cgroup", "host" | { readonly path: string }>>>;
  /** Undefined: a /dev/shm that only this container can use. */
  readonly sharedMemory?: SharedMemory;
  /** Undefined: the users of the node. Otherwise `rootfs` and `netns` must have been made for it. */
  readonly users?: UserNamespace | undefined;
  readonly noNewPrivileges?: boolean;
  /** The name of an AppArmor profile, or "unconfined". Undefined: the default one. */
  readonly appArmor?: string;
  /** Undefined: the default filter, or none in a privileged container. "builtin": the default filter there too. */
  readonly seccomp?: SeccompProfile | "unconfined" | "builtin" | undefined;
  /** Undefined: the defaults, or none in a privileged container. */
  readonly protectedPaths?: ProtectedPaths;
  /** The log file of stdout and stderr, in k8s-file format. Its directory must exist. */
  readonly logPath: string;
  /** The size of the log. Undefined: the output is discarded. */
  readonly logLimits: LogLimits | undefined;
};

export type Created = { readonly pid: number; readonly warning?: string | undefined };

/** Stands for an exit code that was lost. 0 would look like a success. */
export const UNKNOWN_EXIT_CODE = 255;

export type ExitStatus = {
  /** 128 + signal number when a signal ended the process. */
  readonly code: number;
  /** Why the kernel or the agent has killed it, or why its exit code was lost. */
  readonly reason?: CodedText | undefined;
  /** When the container ended: Unix time in ms. */
  readonly at: number;
  /** The container ended because the node was restarted. */
  readonly nodeRestarted?: boolean;
};

export type ContainerState = "created" | "running" | "exited";
export type ContainerInfo = {
  readonly id: string;
  readonly pid: number;
  readonly state: ContainerState;
  readonly exit?: ExitStatus;
  readonly logPath: string;
  readonly labels: Readonly<Record<string, string>>;
};

export type TerminalSize = { readonly columns: number; readonly rows: number };
export type Hold = {
  /** Whether the processes have been frozen all the time. */
  isIntact(): boolean;
  release(staysFrozen: boolean): void;
};

export type ExecSpec = {
  readonly args: readonly string[];
  /** Added to the container's environment. */
  readonly env?: readonly string[];
  readonly cwd?: string;
  readonly user?: string;
  /** Supplementary groups of `user`, as names or gids. */
  readonly groups?: readonly string[];
  /** With all capabilities that the agent can give. */
  readonly privileged?: boolean;
  readonly tty?: boolean;
  readonly size?: TerminalSize;
};

export type ExecHandle = {
  /** `end()` makes the process read end of file. */
  readonly stdin: NodeJS.WritableStream;
  /** With a terminal, all output. */
  readonly stdout: Readable;
  /** With a terminal, an empty stream. */
  readonly stderr: Readable;
  /** Does nothing without a terminal. */
  resize(size: TerminalSize): void;
  /**
   * The exit code, or 128 + signal number. 126: the program is not executable. 127: it was not found. Rejects when the
   * process could not be started for another reason.
   */
  readonly exit: Promise<number>;
  /** Waits for the start. Resolves to the id of the process on the node, or 0 if it could not be started. */
  pid(): Promise<number>;
  /** Waits for the start. Resolves to false if the process could not be started, or has ended already. */
  isRunning(): Promise<boolean>;
  /** Sends the signal, by default SIGKILL, to the process group. */
  kill(signal?: string): void;
};

/** A command that does not end with the agent. */
export type HookRun = {
  /** `code` is undefined if the exit code was lost, because somebody has killed the process that waits for it. */
  readonly result: Promise<ProbeResult>;
  /** Kills the command, and the process that waits for it. */
  kill(): void;
};

/** A connection to the first process of a container. */
export type AttachHandle = {
  /** `end()` makes the process read end of file, if its standard input is only for one client. */
  readonly stdin: NodeJS.WritableStream;
  /** With a terminal, all output. Both outputs end with the container, after `detach`, or when conmon has ended. */
  readonly stdout: Readable;
  readonly stderr: Readable;
  resize(size: TerminalSize): void;
  detach(): void;
};

export type ProbeResult = {
  /**
   * The exit code, or 128 + signal number. 125: the container is in a state in which it can't be started. Undefined if it
   * took too long and was killed.
   */
  readonly code: number | undefined;
  /** The start of what it has written to stdout and stderr. */
  readonly output: string;
};

export type Probe = {
  /**
   * Runs the program. After `timeoutMs` it is killed with all processes that it has started. Rejects when it could not be
   * run for a reason that says nothing about the container. Not for concurrent calls.
   */
  run(timeoutMs: number): Promise<ProbeResult>;
  /** Ends the process that runs the program. Call this when the container has ended. */
  close(): void;
};

export type ContainerStats = {
  readonly cpuUsageUs: number;
  /** Without cached files that were not used recently, because the kernel drops them when it needs memory. */
  readonly memoryBytes: number;
  /** 0: no limit. */
  readonly memoryLimitBytes: number;
  /** Read from and written to block devices. */
  readonly readBytes: number;
  readonly writtenBytes: number;
  readonly pids: number;
  /** Only if they were requested. */
  readonly memoryDetails?: MemoryDetails;
  readonly cpuDetails?: CpuDetails;
};

/** Methods other than `create`, `remove`, `list` and `close` fail with `not_found` when there is no container `id`. */
export type Runtime = {
  /**
   * Sets up everything except the user's process, which `start` then runs. `pid` is the container's first process.
   * Rejects with `name_conflict` when the id exists.
   */
  create(spec: ContainerSpec): Promise<Created>;
  start(id: string): Promise<void>;
  /** Sends the signal to the container's first process. Does nothing when that has exited. */
  signal(id: string, signal: string): Promise<void>;
  /**
   * Sends `signal`, or else the container's stop signal, and SIGKILL after the grace period. Resolves when the container
   * has exited. Rejects with `unavailable` if it survives SIGKILL for 10 s. Call it again then.
   */
  stop(id: string, graceMs: number, signal?: string): Promise<ExitStatus>;
  /** Freezes all processes of a running container, or continues them. */
  pause(id: string, isPaused: boolean): Promise<void>;
  /** Like `pause`, but resolves when the processes are frozen. They continue after `limitMs`, or when this process ends. */
  hold(id: string, limitMs: number): Promise<Hold>;
  /** Applies other limits to a running container. */
  limit(id: string, limits: Limits): Promise<void>;
  /**
   * Resolves when the container has exited.
   * @param onOomKills until then, gets the number of its processes that the kernel has killed for lack of memory whenever that
   * has grown. It replaces the function of an earlier call.
   */
  wait(id: string, onOomKills?: (count: number) => void): Promise<ExitStatus>;
  /**
   * Kills the container's processes and removes its cgroup and state directory, but not its root filesystem, network
   * namespace and log. Idempotent.
   */
  remove(id: string): Promise<void>;
  /** All containers in this runtime's state directory, also those of an earlier agent process. */
  list(): Promise<ContainerInfo[]>;
  exec(id: string, spec: ExecSpec): Promise<ExecHandle>;
  /**
   * Runs a command in a running container, without input. A command that an earlier agent process has started under this
   * name is not started again: this returns its result.
   */
  hook(id: string, name: string, spec: ExecSpec): HookRun;
  /** Connects to a created or running container. The client gets all output from now on. */
  attach(id: string): AttachHandle;
  /**
   * Returns a probe that runs the program of a health check, with the environment, user and rights of the container's
   * first process. It needs much less CPU time than `exec`.
   */
  probe(id: string, args: readonly string[]): Probe;
  /** The container's processes, as pids of the host. */
  pids(id: string): Promise<number[]>;
  stats(id: string, withDetails?: boolean): Promise<ContainerStats>;
  /** Stops watching the containers. They keep running. */
  close(): void;
};
