// Keeps memory and process ids for the node itself, by limits on the parent group of all containers. At such a limit, the kernel
// slows down, refuses or kills only what is in that group.
import { readFileSync, writeFileSync } from "node:fs";
import { totalmem } from "node:os";
import { readTextIfExists } from "#base/node/files.ts";
import {
  type CgroupLayout,
  createCgroup,
  limitGroup,
  limitsOfGroup,
  type SharedLimits,
  unreclaimableBytes,
} from "./cgroup.ts";

const MIB = 2 ** 20;

const clamp = (value: number, least: number, most: number): number =>
  Math.floor(Math.min(Math.max(value, least), most));

/** What containers can't take: for the agent, a manager, the proxy, the kernel and sshd. On a small host, these use about 400 MiB. */
export const reservedMemory = (hostBytes: number): number =>
  clamp(hostBytes / 16, Math.min(512 * MIB, hostBytes / 2), 2_048 * MIB);

/** The limits of all containers together. */
export const sharedLimits = (host: SharedLimits, reservedBytes = reservedMemory(host.memoryBytes)): SharedLimits => ({
  memoryBytes: Math.floor((host.memoryBytes - reservedBytes) / MIB) * MIB,
  pids: host.pids - clamp(host.pids / 10, 512, 4_096),
});

/** The limit of a container that has none of its own. It leaves most processes to the others, and suits servers with many threads. */
export const defaultPids = (hostPids: number): number => clamp(hostPids / 4, Math.min(4_096, hostPids / 2), hostPids);

/** How many processes and threads this host can have. */
export const hostPids = (): number =>
  Math.min(...["pid_max", "threads-max"].map((name) => Number(readFileSync(`/proc/sys/kernel/${name}`, "latin1"))));

/**
 * Sets the limits of the group, and follows a change of the host's size. It leaves a limit that somebody else has set.
 * @param recordPath a file that lasts as long as the group, and gets the limits that were set here
 */
export const keepReserve = (layout: CgroupLayout, path: string, recordPath: string, reservedBytes?: number): void => {
  createCgroup(layout, path, ["memory", "pids"]);
  const present = limitsOfGroup(layout, path);
  const wanted = sharedLimits({ memoryBytes: totalmem(), pids: hostPids() }, reservedBytes);
  for (const name of ["memoryBytes", "pids"] as const) {
    if (present[name] === wanted[name]) continue;
    const record = `${recordPath}-${name}`;
    if (present[name] !== 0 && present[name] !== Number(readTextIfExists(record))) continue;
    // A limit below the present use would kill containers that have run well so far.
    if (name === "memoryBytes" && unreclaimableBytes(layout, path) > wanted[name]) continue;
    if (limitGroup(layout, path, name, wanted[name])) writeFileSync(record, `${wanted[name]}`);
  }
};
