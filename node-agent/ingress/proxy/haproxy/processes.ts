// Starts, finds and ends HAProxy's processes. There is no master process: the agent does its work. Like conmon, they have their
// own sessions and stay in the agent's control group, of which systemd stops only the agent.
import { readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { constants } from "node:os";
import { join } from "node:path";
import { closeFd, openFd } from "#base/linux/descriptors.ts";
import { isAlive, type ProcessId, processId, SIGKILL, sendSignal, watchProcess } from "#base/linux/pidfd.ts";
import { PROGRAM_ENV, spawn } from "#base/linux/spawn.ts";
import { unixListener } from "#base/linux/unix-sockets.ts";
import { readTextIfExists } from "#base/node/files.ts";
import { writeSysctl } from "#net/kernel/sysctl.ts";
import { type Folder, findHaproxy, share, writeShared } from "./folder.ts";
import { withShortPath } from "./runtime-api.ts";
import { inFolder } from "./syntax.ts";

export const CONFIG_FILE = "haproxy.cfg";
const RECORDS = "processes.json";

/** Lua frees the objects of many requests at once. glibc's fast cache of each thread would keep only 7 of a size. */
const ALLOCATOR = "GLIBC_TUNABLES=glibc.malloc.tcache_count=512";

export type ProxyProcess = ProcessId & {
  /** The name of the socket of its runtime API. */
  readonly socket: string;
  /** The inode of its network namespace. */
  readonly namespace: number;
  /** Differs if the program or the common configuration does. */
  readonly version: string;
  /** Differs if the `Features` do. */
  readonly variant: string;
  /** How many pools it has. */
  readonly capacity: number;
};

/** Those that are alive, with the newest first. */
export const findProcesses = (folder: string): ProxyProcess[] =>
  (JSON.parse(readTextIfExists(join(folder, RECORDS)) ?? "[]") as ProxyProcess[]).filter(isAlive);

export type StartOptions = Pick<ProxyProcess, "version" | "variant" | "capacity"> & {
  readonly namespace: string;
  readonly stderr: number;
  readonly requestLog: number;
  /** The new process shares its listening sockets, so no waiting connection is lost. */
  readonly predecessor: ProxyProcess | undefined;
};

/** The runtime API accepts connections at once, and answers when the process is ready. */
export const startProcess = (
  folder: Folder,
  options: StartOptions,
): { process: ProxyProcess; exit: Promise<number> } => {
  const { namespace, version, variant, capacity, predecessor } = options;
  const others = findProcesses(folder.path);
  for (const name of readdirSync(folder.path))
    if (name.endsWith(".sock") && name !== predecessor?.socket) rmSync(join(folder.path, name));
  writeSysctl(namespace, "net/ipv4/ip_unprivileged_port_start", 0);
  // A request on a kept connection to a lost node fails after 25 s instead of 15 minutes. Added servers can't have `tcp-ut`.
  writeSysctl(namespace, "net/ipv4/tcp_retries2", 6);
  // Both tools replace themselves with the next program.
  const argv = [
    ...["nsenter", `--net=${namespace}`],
    ...[
      "setpriv",
      `--reuid=${folder.uid}`,
      `--regid=${folder.gid}`,
      "--clear-groups",
      "--no-new-privs",
      "--bounding-set=-all",
    ],
    ...[findHaproxy(), "-db", "-f", inFolder(CONFIG_FILE)],
    ...(predecessor ? ["-x", inFolder(predecessor.socket)] : []),
  ];
  const socket = `${crypto.randomUUID()}.sock`;
  using cleanup = new DisposableStack();
  const listener = cleanup.adopt(withShortPath(folder.path, socket, unixListener), closeFd);
  const directory = cleanup.adopt(openFd(folder.path), closeFd);
  share(folder, socket, 0o660);
  const inode = statSync(namespace).ino;
  const { pid, exit } = spawn(
    argv,
    ["null", "null", options.stderr, listener, directory, options.requestLog],
    [...PROGRAM_ENV, ALLOCATOR],
  );
  const process = { ...processId(pid), socket, namespace: inode, version, variant, capacity };
  try {
    writeShared(folder, RECORDS, JSON.stringify([process, ...others]));
  } catch (error) {
    sendSignal(process, SIGKILL);
    throw error;
  }
  return { process, exit };
};

/** Only for a process that is ready: the kernel loses the setting if it is written during an exec. */
export const keepKeysFromCoreDumps = ({ pid }: ProcessId): void => writeFileSync(`/proc/${pid}/coredump_filter`, "0");

/** A program or library that the process runs, and that an update has replaced since. Shared memory is listed as deleted too. */
export const replacedFileOf = ({ pid }: ProcessId): string | undefined =>
  /^\S+ r-xp [^/\n]+(\/(?!memfd:|dev\/).*) \(deleted\)$/m.exec(readTextIfExists(`/proc/${pid}/maps`) ?? "")?.[1];

/** The process stops accepting, and ends with its last connection. */
export const retire = (process: ProcessId): void => void sendSignal(process, constants.signals.SIGUSR1);

export const kill = async (process: ProcessId): Promise<void> => {
  if (sendSignal(process, SIGKILL)) await new Promise<void>((resolve) => watchProcess(process.pid, resolve));
};
