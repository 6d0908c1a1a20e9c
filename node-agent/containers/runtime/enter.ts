// Starts `enter`, which runs a program in a container whenever it is asked to. `make build` compiles it from enter.c.
import { closeSync, openSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { TswarmError } from "#base/errors.ts";
import { closeFd } from "#base/linux/descriptors.ts";
import { isAlive, type ProcessId, pidfdOpen } from "#base/linux/pidfd.ts";
import { type Child, spawn } from "#base/linux/spawn.ts";
import type { OciProcess } from "./oci/bundle.ts";
import { ALL_CAPABILITIES } from "./oci/capabilities.ts";
import { sealProgram } from "./sealed-program.ts";

/** The resources of setrlimit(2). The index is the kernel's number. */
const RESOURCES =
  "CPU FSIZE DATA STACK CORE RSS NPROC NOFILE MEMLOCK AS LOCKS SIGPENDING MSGQUEUE NICE RTPRIO RTTIME".split(" ");

const maskOf = (capabilities: readonly string[]): string =>
  capabilities.reduce((mask, name) => mask | (1n << BigInt(ALL_CAPABILITIES.indexOf(name))), 0n).toString(16);

/** What `enter` needs to know of a container. It does not change while the container runs. */
export type Entrance = {
  readonly container: ProcessId;
  readonly args: readonly string[];
  readonly env: readonly string[];
  /** Undefined if the container has no seccomp filter, because it is privileged. */
  readonly filterPath: string | undefined;
};

/**
 * @param first the container's first process, from its config.json
 * @param cgroupFiles the files cgroup.procs of its cgroup
 */
export const entranceOf = (
  container: ProcessId,
  first: OciProcess,
  cgroupFiles: readonly string[],
  filterPath: string | undefined,
): Entrance => {
  const { oomScoreAdj, rlimits, cwd, user, capabilities, env, noNewPrivileges } = first;
  const limits = rlimits.map(
    ({ type, soft, hard }) => `${RESOURCES.indexOf(type.slice(7))}=${JSON.stringify(soft)}:${JSON.stringify(hard)}`,
  );
  const args = [
    `${oomScoreAdj}`,
    limits.join(" "),
    cwd,
    user.additionalGids.join(" "),
    `${user.uid}`,
    `${user.gid}`,
    maskOf(capabilities.bounding),
    maskOf(capabilities.effective),
    noNewPrivileges ? "1" : "0",
    ...cgroupFiles,
    "--",
    first.apparmorProfile ?? "",
  ];
  return { container, args, env, filterPath };
};

const running = new Set<number>();

/** Whether the process is an `enter`. It is in the cgroup of a container, but not one of the container's processes. */
export const isEnterProcess = (pid: number): boolean => running.has(pid);

let program: string | undefined;

/** The path of a copy of `enter` that nobody can change. */
const sealedProgram = (): string => {
  if (program !== undefined) return program;
  const path = fileURLToPath(import.meta.resolve("#node-agent/containers/runtime/enter"));
  let bytes: Buffer;
  try {
    bytes = readFileSync(path);
  } catch (cause) {
    throw new TswarmError("internal", `failed to read ${path}. To create it, run: make build`, { cause });
  }
  program = sealProgram("tswarm-enter", bytes);
  return program;
};

/** False if the host forbids programs in memory (vm.memfd_noexec). `enterContainer` reports all other failures. */
export const mayEnter = (): boolean => {
  try {
    sealedProgram();
    return true;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== "EACCES";
  }
};

/**
 * Starts `enter` for a program in the container. For each byte from `socket`, it runs the program and returns its exit
 * code as a byte. The code is 127 if the program does not exist, and 126 if it can't be executed.
 * @param output a file descriptor for the output and errors of the program, and for errors of `enter`, which then ends
 */
export const enterContainer = (
  { container, args, env, filterPath }: Entrance,
  argv: readonly string[],
  output: number,
  socket: number,
): Child => {
  const filter = openSync(filterPath ?? "/dev/null", "r");
  let pidfd: number | undefined;
  try {
    pidfd = pidfdOpen(container.pid);
    if (!isAlive(container)) throw new TswarmError("conflict", "the container has ended");
    const child = spawn([sealedProgram(), ...args, ...argv], ["null", output, output, pidfd, filter, socket], env);
    running.add(child.pid);
    void child.exit.then(() => running.delete(child.pid));
    return child;
  } finally {
    closeSync(filter);
    if (pidfd !== undefined) closeFd(pidfd);
  }
};
