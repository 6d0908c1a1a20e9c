// Reads from /proc who processes are, and whether they can work. A process may end at any moment.
import { readFileSync, readlinkSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { attempt } from "#base/attempt.ts";
import { programOf } from "#net/kernel/listeners.ts";
import type { Owner } from "#net/probe/client-socket.ts";
import { type CgroupLayout, cgroupProcesses, detectCgroups, groupIn } from "#node-agent/containers/runtime/cgroup.ts";
import type { ProbedProcess } from "#proto/gen/ends.ts";

export type User = Owner & { readonly groups: readonly number[]; readonly readsAll: boolean };

/** CAP_DAC_OVERRIDE and CAP_DAC_READ_SEARCH */
const READ_CAPABILITIES = 0b110n;
const MOST_PROCESSES = 2_000;
/** Of one process. Listening sockets are among the first that it opens. */
const MOST_DESCRIPTORS = 4_096;
/** Programs that only start the real one. */
const LAUNCHER = /^((ba|da|a)?sh|tini(-static)?|(docker-|dumb-|tswarm-)?init|catatonit|su|sudo|runuser)$/;
const MOST_LAUNCHERS = 4;

export const read = (pid: number, file: string): string =>
  attempt(() => readFileSync(`/proc/${pid}/${file}`, "utf8")) ?? "";
export const link = (pid: number | "self", file: string): string =>
  attempt(() => readlinkSync(`/proc/${pid}/${file}`)) ?? "";
export const valuesOf = (status: string, name: string): string[] =>
  new RegExp(`\n${name}:(.*)`).exec(status)?.[1]?.match(/\S+/g) ?? [];

/** The process that does the work of a container: the first one, or the only child of a shell or an init program. */
export const mainProcess = (first: number): number => {
  let pid = first;
  for (let depth = 0; depth < MOST_LAUNCHERS && LAUNCHER.test(read(pid, "comm").trim()); depth++) {
    const children = read(pid, `task/${pid}/children`).match(/\d+/g);
    if (children?.length !== 1) break;
    pid = Number(children[0]);
  }
  return pid;
};

export const userOf = (pid: number): User | undefined => {
  const status = read(pid, "status");
  if (status === "") return undefined;
  return {
    uid: Number(valuesOf(status, "Uid")[3]),
    gid: Number(valuesOf(status, "Gid")[3]),
    groups: valuesOf(status, "Groups").map(Number),
    readsAll: (BigInt(`0x${valuesOf(status, "CapEff")[0]}`) & READ_CAPABILITIES) !== 0n,
  };
};

export const groupOf = (pid: number): readonly [CgroupLayout, string] | undefined => {
  const layout = detectCgroups();
  const path = groupIn(layout, read(pid, "cgroup"));
  return path === undefined ? undefined : [layout, path];
};

/** The processes of the container that has this one, or for "self" those in the network namespace of the node. */
export const processesBeside = async (pid: number | "self"): Promise<number[]> => {
  if (pid !== "self") {
    const group = groupOf(pid);
    return group === undefined ? [pid] : cgroupProcesses(...group);
  }
  const own = link(pid, "ns/net");
  return (await readdir("/proc")).map(Number).filter((other) => other > 0 && link(other, "ns/net") === own);
};

export const numbersIn = async (pid: number, folder: "fd" | "task"): Promise<number[]> =>
  (await readdir(`/proc/${pid}/${folder}`).catch(() => [])).map(Number).sort((a, b) => a - b);

const descriptorsOf = (pid: number): Promise<number[]> => numbersIn(pid, "fd");

/** What a process has open, such as "socket:[7]". */
export const filesOf = async (pid: number): Promise<Set<string>> =>
  new Set((await descriptorsOf(pid)).slice(0, MOST_DESCRIPTORS).map((fd) => link(pid, `fd/${fd}`)));

/** Undefined if the process has ended. */
export const describeProcess = async (pid: number): Promise<ProbedProcess | undefined> => {
  const descriptors = await descriptorsOf(pid);
  const most = /^Max open files +(\d+)/m.exec(read(pid, "limits"))?.[1];
  const status = read(pid, "status");
  if (status === "" || most === undefined) return undefined;
  return {
    name: programOf(String(pid))
      .replace(/\p{Cc}/gu, "?")
      .slice(0, 64),
    pid,
    innerPid: Number(valuesOf(status, "NSpid").at(-1) ?? pid),
    state: valuesOf(status, "State")[0] ?? "",
    // The limit applies to the number of a new descriptor, and may have been lowered.
    descriptors: descriptors.filter((fd) => fd < Number(most)).length,
    maxDescriptors: Number(most),
    agent: pid === process.pid,
  };
};

export const canWork = ({ state, descriptors, maxDescriptors }: ProbedProcess): boolean =>
  state !== "T" && state !== "t" && descriptors < maxDescriptors;

const socketsAmong = async (pid: number, inodes: readonly number[]): Promise<number[]> => {
  const missing = new Set(inodes.map((inode) => `socket:[${inode}]`));
  for (const fd of (await descriptorsOf(pid)).slice(0, MOST_DESCRIPTORS))
    if (missing.delete(link(pid, `fd/${fd}`)) && missing.size === 0) break;
  return inodes.filter((inode) => !missing.has(`socket:[${inode}]`));
};

/**
 * The processes that have each of these sockets, by inode.
 * @param isOneEnough ends the search when each socket has a process that can work
 */
export const holdersOf = async (
  beside: number | "self",
  sockets: readonly { readonly inode: number }[],
  isOneEnough: boolean,
): Promise<Map<number, ProbedProcess[]>> => {
  const inodes = sockets.map(({ inode }) => inode);
  const holders = new Map<number, ProbedProcess[]>(inodes.map((inode) => [inode, []]));
  if (inodes.length === 0) return holders;
  for (const pid of (await processesBeside(beside)).slice(0, MOST_PROCESSES)) {
    const held = await socketsAmong(pid, inodes);
    const described = held.length === 0 ? undefined : await describeProcess(pid);
    if (described !== undefined) for (const inode of held) holders.get(inode)!.push(described);
    if (isOneEnough && holders.values().every((processes) => processes.some(canWork))) break;
  }
  return holders;
};
