// Finds out which programs listen on the ports of a host, and reserves ports. The agent binds each published port
// without answering on it. Other programs can't use the port then, and a conflict is detected before any connection is
// translated.

import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import { basename } from "node:path";
import { attempt } from "#base/attempt.ts";
import { TswarmError } from "#base/errors.ts";
import { closeFd } from "#base/linux/descriptors.ts";
import { errnoOf } from "#base/linux/errno.ts";
import { formatIpv4, formatIpv6 } from "#net/model/cidr.ts";
import { withNetns } from "./netns.ts";
import { boundSocketIn } from "./sockets.ts";

export type PortProtocol = "tcp" | "udp" | "sctp";
export type HostPort = { readonly protocol: PortProtocol; readonly port: number; readonly hostIp: string };
export type Listener = HostPort & {
  /** "nginx (pid 812)", or "" when its process can't be found. */ readonly owner: string;
};

const UDP_UNCONNECTED = "07";

const TABLES = [
  { file: "tcp", protocol: "tcp", state: "0A" },
  { file: "tcp6", protocol: "tcp", state: "0A" },
  { file: "udp", protocol: "udp", state: UDP_UNCONNECTED },
  { file: "udp6", protocol: "udp", state: UDP_UNCONNECTED },
] as const;

/**
 * proc(5), /proc/net/tcp: addresses are words in the machine's order; TCP_LISTEN is 0A, an unconnected UDP socket 07.
 */
export const parseSocketTable = (
  text: string,
  state: string,
): readonly { readonly hostIp: string; readonly port: number; readonly inode: string }[] =>
  text.split("\n").flatMap((line) => {
    const [, local, , is, , , , , , inode] = line.trim().split(/\s+/);
    if (is !== state || local === undefined || inode === undefined) return [];
    const [address, port] = local.split(":") as [string, string];
    const words = address.match(/.{8}/g)!.map((word) => BigInt(`0x${word.match(/../g)!.toReversed().join("")}`));
    const value = words.reduce((sum, word) => (sum << 32n) | word, 0n);
    const hostIp = value === 0n ? "" : words.length === 1 ? formatIpv4(value) : formatIpv6(value);
    return [{ hostIp, port: Number.parseInt(port, 16), inode }];
  });

/**
 * Listeners to leave out: those of the processes `pids`, and those of the processes `trees` and all their descendants.
 */
export type Except = { readonly pids?: ReadonlySet<number>; readonly trees?: ReadonlySet<number> };

/** All listeners in a namespace, with the names of their processes as far as this one may see them. */
export const listListeners = (netnsPath: string | null, { pids, trees }: Except = {}): Listener[] =>
  withNetns(netnsPath, () => {
    const found = TABLES.flatMap(({ file, protocol, state }) => {
      const path = `/proc/thread-self/net/${file}`;
      return parseSocketTable(readIfThere(path), state).map((socket) => ({ ...socket, protocol }));
    });
    const owners = socketOwners(new Set(found.map(({ inode }) => inode)));
    const listeners = new Map<string, Listener>();
    for (const { protocol, port, hostIp, inode } of found) {
      const owner = owners.get(inode);
      if (owner !== undefined && (pids?.has(owner.pid) || (trees && descends(owner.pid, trees)))) continue;
      const name = owner === undefined ? "" : `${owner.name} (pid ${owner.pid})`;
      listeners.set(`${protocol} ${hostIp} ${port}`, { protocol, port, hostIp, owner: name });
    }
    return [...listeners.values()];
  });

/** A kernel without IPv6 has no tcp6, and a process may end while its files are read. */
const readIfThere = (path: string): string => attempt(() => readFileSync(path, "utf8")) ?? "";

type Owner = { readonly pid: number; readonly name: string };

/**
 * A socket that was not found this often belongs to the kernel, as that of VXLAN does. One search can miss a program that moves
 * to the background.
 */
const SEARCHES = 3;

/**
 * By inode, the processes that had the sockets of the last call, and how often the others were not found. Reading the descriptors
 * of all processes takes half a second with 1,000 containers, so it is only done for new sockets.
 */
let last = { holders: new Map<string, string>(), misses: new Map<string, number>() };

const socketOwners = (inodes: ReadonlySet<string>): ReadonlyMap<string, Owner> => {
  const missesOf = (inode: string): number => last.misses.get(inode) ?? 0;
  const wanted = new Set([...inodes].filter((inode) => missesOf(inode) < SEARCHES));
  const holders = new Map<string, string>();
  const search = (pids: Iterable<string>): void => {
    for (const pid of pids) {
      if (wanted.size === 0) return;
      for (const inode of socketFdsOf(pid).keys()) if (wanted.delete(inode)) holders.set(inode, pid);
    }
  };
  search(new Set(last.holders.values()));
  if (wanted.size > 0) search(readdirSync("/proc").filter((name) => /^\d+$/.test(name)));
  const missing = [...inodes].filter((inode) => !holders.has(inode));
  last = { holders, misses: new Map(missing.map((inode) => [inode, missesOf(inode) + 1])) };
  return new Map([...holders].map(([inode, pid]) => [inode, { pid: Number(pid), name: programOf(pid) }]));
};

/**
 * The process name of every Node.js program. The script, which is the next word of the command line, identifies it
 * better.
 */
const NODE_THREAD = /^(node-)?MainThread$/;

export const programOf = (pid: string): string => {
  const comm = readIfThere(`/proc/${pid}/comm`).trim();
  if (!NODE_THREAD.test(comm)) return comm;
  const [program = "", ...words] = readIfThere(`/proc/${pid}/cmdline`).split("\0");
  const script = words.find((word) => word !== "" && !word.startsWith("-"));
  return [program, script ?? ""]
    .filter((word) => word !== "")
    .map((word) => basename(word))
    .join(" ");
};

/**
 * Whether a process is one of these or a descendant. Orphans are re-parented to the first process of their container.
 */
const descends = (pid: number, ancestors: ReadonlySet<number>): boolean => {
  for (let at = pid; at > 1 && ancestors.size > 0; at = parentOf(at)) if (ancestors.has(at)) return true;
  return false;
};

/** proc(5), /proc/PID/stat: the name may have blanks and parentheses; state and parent follow the last one. */
const parentOf = (pid: number): number => {
  const stat = readIfThere(`/proc/${pid}/stat`);
  return Number(stat.slice(stat.lastIndexOf(")") + 2).split(" ")[1] ?? 0);
};

/** The descriptors of a process's sockets, by inode. Empty if it has ended. */
export const socketFdsOf = (pid: number | string): ReadonlyMap<string, number> =>
  new Map(
    attempt(() => readdirSync(`/proc/${pid}/fd`))?.flatMap((fd) => {
      const [, inode] = /^socket:\[(\d+)\]$/.exec(linkOf(`/proc/${pid}/fd/${fd}`)) ?? [];
      return inode === undefined ? [] : [[inode, Number(fd)] as const];
    }),
  );

const linkOf = (path: string): string => attempt(() => readlinkSync(path)) ?? "";

/**
 * Reserves a port. Returns the descriptor that holds it, for `releasePort`; undefined when the kernel lacks the
 * protocol. Throws `conflict` with the name of the program that uses the port.
 */
export const takePort = (netnsPath: string | null, { protocol, port, hostIp }: HostPort): number | undefined => {
  const take = (address: string): number | undefined => {
    try {
      return boundSocketIn(netnsPath, protocol, address, port);
    } catch (error) {
      const errno = errnoOf(error);
      if (errno === "EPROTONOSUPPORT" || errno === "ESOCKTNOSUPPORT" || errno === "EAFNOSUPPORT") return undefined;
      if (errno === "EADDRNOTAVAIL")
        throw new TswarmError("conflict", `port ${port}/${protocol}: this host has no address ${address}`, {
          cause: (error as Error).cause,
        });
      if (errno !== "EADDRINUSE") throw error;
      const holder = listListeners(netnsPath).find((l) => l.protocol === protocol && l.port === port);
      const who = holder?.owner ? `by ${holder.owner}` : "by another program";
      throw new TswarmError("conflict", `port ${port}/${protocol} of this host is in use ${who}`);
    }
  };
  if (hostIp !== "") return take(hostIp);
  const both = take("::");
  return both ?? take("0.0.0.0");
};

export const releasePort = (fd: number): void => closeFd(fd);
