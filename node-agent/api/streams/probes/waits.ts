// Finds out what the processes of a server wait for, from /proc and their sockets. No process is stopped or traced.
//
// A wait counts if it is the same in two samples. Only the processes that have the waiting request are examined, and the children
// that work for them, because others may be blocked without any harm.
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { hostText } from "#base/text/host-port.ts";
import { printable } from "#base/text/printable.ts";
import { programOf } from "#net/kernel/listeners.ts";
import { type DiagSocket, listSockets, STATE } from "#net/probe/socket-diag.ts";
import { DNS_PORT } from "#net/probe/udp.ts";
import type { Place } from "#node-agent/api/streams/probes/place.ts";
import { describeProcess, filesOf, link, numbersIn, read, valuesOf } from "#node-agent/api/streams/probes/processes.ts";
import type { ProcessWait } from "#proto/gen/ends.ts";

const SAMPLE_MS = 200;
const MOST_PROCESSES = 32;
const MOST_THREADS = 128;
/** A connection that was used within this time may belong to the probe's request. */
const RECENT_MS = 4_000;
const IDLE_MS = 1_000;

/** The numbers of system calls. Of the commands of fcntl, only those for locks block. */
const CALLS =
  process.arch === "arm64"
    ? {
        read: [63, 65, 207, 212],
        write: [64, 66, 206, 211],
        lock: [25, 32],
        child: [95, 133, 260],
        sleep: [101, 115],
        futex: [98],
      }
    : {
        read: [0, 19, 45, 47],
        write: [1, 20, 44, 46],
        lock: [72, 73],
        child: [61, 130, 247],
        sleep: [35, 230],
        futex: [202],
      };

type Wait = { readonly kind: string; readonly object?: string; readonly other?: number | undefined };

type Thread = {
  readonly id: number;
  readonly state: string;
  readonly tracer: number;
  /** How often it has gone to sleep. */
  readonly sleeps: number;
  readonly cpuNs: number;
  /** The function of the kernel in which it sleeps. */
  readonly channel: string;
  readonly call: string | undefined;
  readonly args: readonly number[];
};

const threadOf = (pid: number, id: number): Thread => {
  const file = (name: string): string => read(pid, `task/${id}/${name}`);
  const status = file("status");
  const [number = -1, ...args] = (file("syscall").match(/\S+/g) ?? []).map(Number);
  return {
    id,
    state: valuesOf(status, "State")[0] ?? "",
    tracer: Number(valuesOf(status, "TracerPid")[0]),
    sleeps: Number(valuesOf(status, "voluntary_ctxt_switches")[0]),
    cpuNs: Number.parseInt(file("schedstat"), 10),
    channel: file("wchan"),
    call: Object.entries(CALLS).find(([, numbers]) => numbers.includes(number))?.[0],
    args,
  };
};

/** /proc/locks lists the waiters of a lock below its holder, with the same number. */
const lockHolder = (pid: number): number | undefined => {
  const locks = read(pid, "../locks");
  const number = new RegExp(`^(\\d+): +-> (?:\\S+ +){3}${pid} `, "m").exec(locks)?.[1];
  return Number(new RegExp(`^${number}: (?:\\w+ +){3}(\\d+) `, "m").exec(locks)?.[1]) || undefined;
};

const threadWait = (pid: number, before: Thread): Wait => {
  const { state, tracer, sleeps, cpuNs, channel, call, args } = threadOf(pid, before.id);
  if (state !== before.state || sleeps !== before.sleeps) return { kind: "" };
  if (state === "T") return { kind: "stopped" };
  if (state === "t") return { kind: "debugger", other: tracer };
  if (state === "R") return { kind: cpuNs === before.cpuNs ? "no_cpu" : "cpu" };
  if (/oom_synchronize|over_high/.test(channel)) return { kind: "memory" };
  if (/wait_for_partner|fifo_open/.test(channel)) return { kind: "fifo" };
  const [fd = -1] = args;
  const file = link(pid, `fd/${fd}`);
  const stream = ["stdin", "stdout", "stderr"][fd];
  const object = stream === undefined ? file : `${stream}, ${file}`;
  if (/pipe_write/.test(channel)) return { kind: "pipe", object };
  if (/request_wait_answer|^(fuse|rpc|nfs)_|percpu_rwsem_wait/.test(channel)) return { kind: "files", object: channel };
  if (state === "D") return { kind: /vfork|kernel_clone/.test(channel) ? "" : "kernel", object: channel };
  if (call === "lock") return { kind: "lock", object: file, other: lockHolder(pid) };
  if (call === "write") return { kind: "write", object };
  if (call === "read" && /^\/dev\/(pts|tty|console)/.test(file)) return { kind: "terminal", object };
  // The fourth argument is the timeout.
  if (call === "futex" && args[3] === 0) return { kind: "futex" };
  return { kind: call === "sleep" ? "sleep" : "" };
};

/** Idle threads wait in these ways too, so they count only if all threads do. */
const USUAL = ["futex", "sleep", "terminal", "fifo"];

const threadWaits = (pid: number, threads: readonly Thread[]): Wait[] => {
  const waits = threads.map((thread) => threadWait(pid, thread));
  const isUniform = waits.length < MOST_THREADS && waits.every(({ kind }) => kind === waits[0]?.kind);
  return waits.filter(({ kind }) => kind !== "" && (isUniform || !USUAL.includes(kind)));
};

/** Whether the socket is a request of the server that has no answer yet. */
const socketWait = (socket: DiagSocket): Wait[] => {
  const { udp, state, peer, peerPort, hasSent, hasReceived, sentMs, idleMs, queued } = socket;
  const object = `${hostText(peer)}:${peerPort}`;
  if (queued > 0) return [];
  if (udp) return peerPort === DNS_PORT ? [{ kind: "lookup", object: peer }] : [];
  if (state === STATE.SYN_SENT) return [{ kind: "connect", object }];
  const isAsking = !hasReceived || (hasSent && sentMs <= idleMs);
  return isAsking && sentMs >= IDLE_MS ? [{ kind: "answer", object }] : [];
};

const socketName = ({ inode }: DiagSocket): string => `socket:[${inode}]`;

/** `pids`: the processes that should serve the request. */
export const waitsOf = async ({ netnsPath }: Place, pids: readonly number[]): Promise<ProcessWait[]> => {
  const listeners = await listSockets(netnsPath, "tcp", [STATE.LISTEN], 0);
  const samples: { pid: number; threads: Thread[]; files: Set<string>; isHandler: boolean }[] = [];
  const involved = new Set(pids.slice(0, MOST_PROCESSES / 2));
  for (const pid of involved) {
    if (samples.length === MOST_PROCESSES) break;
    const threads = (await numbersIn(pid, "task")).slice(0, MOST_THREADS).map((id) => threadOf(pid, id));
    const files = await filesOf(pid);
    const isHandler = !listeners.some((socket) => files.has(socketName(socket)));
    samples.push({ pid, threads, files, isHandler });
    for (const { id, call, channel } of threads)
      if (isHandler || call === "child" || /pipe_read/.test(channel))
        for (const child of read(pid, `task/${id}/children`).match(/\d+/g) ?? []) involved.add(Number(child));
  }
  await sleep(SAMPLE_MS);
  const served = new Set(listeners.map(({ port }) => port));
  const isWaiting = (socket: DiagSocket): boolean => !served.has(socket.port) && socketWait(socket).length > 0;
  const sockets = [
    ...(await listSockets(netnsPath, "tcp", [STATE.SYN_SENT, STATE.ESTABLISHED], 0, isWaiting)),
    ...(await listSockets(netnsPath, "udp", [STATE.ESTABLISHED], 0, isWaiting)),
  ];
  const found = new Map<string, ProcessWait>();
  for (const { pid, threads, files, isHandler } of samples) {
    const reading = threads.flatMap(({ call, args }) => (call === "read" ? link(pid, `fd/${args[0]}`) : []));
    // An older connection may be one for logs, or a subscription.
    const isTied = (socket: DiagSocket): boolean =>
      socket.state === STATE.SYN_SENT ||
      socket.sentMs < RECENT_MS ||
      (threads.length === 1 && (isHandler || reading.includes(socketName(socket))));
    const own = sockets.filter((socket) => files.has(socketName(socket)) && isTied(socket));
    for (const { kind, object, other } of [...threadWaits(pid, threads), ...own.flatMap(socketWait)])
      if (!found.has(kind))
        found.set(kind, {
          kind,
          object: printable(object),
          process: await describeProcess(pid),
          other: other ? await describeProcess(other) : undefined,
        });
    await nextTurn();
  }
  return [...found.values()];
};

const MOST_NAMED = 6;

/** What a container does in place of listening on a port. */
export const occupationOf = (pids: readonly number[]): { programs: string[]; unixSockets: string[] } => {
  const programs = new Set(pids.slice(0, MOST_PROCESSES).map((pid) => printable(programOf(String(pid)))));
  // The flag is __SO_ACCEPTCON.
  const paths = read(pids[0] ?? 0, "net/unix").matchAll(/^\S+ \S+ \S+ 00010000 \S+ \S+ +\d+ (\/.*)$/gm);
  return {
    programs: pids.length > MOST_PROCESSES || programs.size > MOST_NAMED ? [] : [...programs].filter(Boolean),
    unixSockets: [...paths.take(MOST_NAMED)].map(([, path]) => printable(path)),
  };
};
