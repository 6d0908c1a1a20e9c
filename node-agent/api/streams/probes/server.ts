// Examines the sockets of a server and their processes, without sending anything.
//
// The kernel completes handshakes for a program that hangs. Those connections stay in the accept queue, also after their
// client has closed them. With TCP_DEFER_ACCEPT, closing is what puts them there. So a queue that does not move after a probe's
// connection shows that the program does not accept.
import { setTimeout as sleep } from "node:timers/promises";
import { DNS_ADDRESS } from "#net/model/dns.ts";
import { type DiagSocket, deviceAddresses, deviceName, listSockets, STATE } from "#net/probe/socket-diag.ts";
import { type OpenSocket, openSockets, TABLES } from "#net/probe/socket-tables.ts";
import { readIfThere } from "#node-agent/api/streams/probes/files.ts";
import type { Place, Result } from "#node-agent/api/streams/probes/place.ts";
import { canWork, groupOf, holdersOf, processesBeside } from "#node-agent/api/streams/probes/processes.ts";
import { occupationOf, waitsOf } from "#node-agent/api/streams/probes/waits.ts";
import { cpuDetails, oomKills, restraints } from "#node-agent/containers/runtime/cgroup.ts";
import type { Probe } from "#proto/gen/control.ts";
import { type ProbedProcess, type ServerActivity, ServerReport } from "#proto/gen/ends.ts";
import { PortProtocol } from "#proto/gen/types.ts";

const PROTOCOLS = { tcp: PortProtocol.TCP, udp: PortProtocol.UDP } as const;
const MOST_SOCKETS = 64;
const MOST_LISTED = 65_536;
/** The kernel has no notification for the queue of another process. */
const POLL_MS = 50;
/** A request that waits this long is overdue. */
const OVERDUE_MS = 1_000;
/** A connection of this age may be that of the probe before. */
const RECENT_MS = 6_000;

const listenersOn = async ({ netnsPath }: Place, port: number): Promise<DiagSocket[]> => {
  const tcp = await listSockets(netnsPath, "tcp", [STATE.LISTEN], port);
  const udp = port === 0 ? [] : await listSockets(netnsPath, "udp", [STATE.CLOSE, STATE.ESTABLISHED], port);
  const all = [...tcp, ...udp].filter(({ address }) => address !== DNS_ADDRESS);
  return all.sort((a, b) => a.peer.length - b.peer.length).slice(0, MOST_SOCKETS);
};

/** Waits until each queue has become shorter. Returns the sockets whose queue has not. */
const watchQueues = async (
  place: Place,
  port: number,
  sockets: readonly DiagSocket[],
  end: number,
): Promise<DiagSocket[]> => {
  let stalled = sockets.filter(({ queued }) => queued > 0);
  while (stalled.length > 0 && performance.now() < end) {
    await sleep(POLL_MS);
    const before = new Map(stalled.map(({ inode, queued }) => [inode, queued]));
    stalled = (await listenersOn(place, port)).filter(({ inode, queued }) => queued >= (before.get(inode) ?? Infinity));
  }
  return stalled;
};

type Connections = Omit<ServerReport, "sockets" | "limits" | "devices"> & {
  /** The accepted connection whose request has waited for the shortest time. */
  readonly latest: DiagSocket | undefined;
};

const connectionsOn = async ({ netnsPath }: Place, port: number): Promise<Connections> => {
  const all = await listSockets(
    netnsPath,
    "tcp",
    [STATE.ESTABLISHED, STATE.CLOSE_WAIT, STATE.FIN_WAIT1, STATE.FIN_WAIT2],
    port,
    ({ state, hasSent }) => state !== STATE.ESTABLISHED || !hasSent,
  );
  const isOpen = ({ state }: DiagSocket): boolean => state === STATE.ESTABLISHED || state === STATE.CLOSE_WAIT;
  const isLeft = ({ state }: DiagSocket): boolean => state === STATE.CLOSE_WAIT;
  const waiting = all.filter((socket) => isOpen(socket) && socket.inode === 0);
  const mute = all.filter((socket) => isOpen(socket) && socket.inode !== 0 && !socket.hasSent);
  const overdue = mute.filter(({ hasReceived, idleMs }) => hasReceived && idleMs >= OVERDUE_MS);
  return {
    latest: overdue.filter(({ hasData }) => hasData).sort((a, b) => a.idleMs - b.idleMs)[0],
    waitingMs: waiting.reduce((most, { idleMs }) => Math.max(most, idleMs), 0),
    // A FIN counts as one byte.
    unread: overdue.filter((socket) => socket.queued > Number(isLeft(socket))).length,
    overdue: overdue.filter((socket) => !isLeft(socket)).length,
    unanswered: overdue.filter(isLeft).length,
    ignoresClose: mute.some((socket) => isLeft(socket) && !socket.hasReceived && socket.idleMs < RECENT_MS),
    halfClosed: all.filter((socket) => !isOpen(socket) && socket.inode !== 0).length,
  };
};

const someOf = (processes: readonly ProbedProcess[]): ProbedProcess[] => [
  ...processes.filter(canWork).slice(0, 2),
  ...processes.filter((each) => !canWork(each)).slice(0, 6),
];

/** Of the processes that have these sockets. */
const activityAt = async (
  place: Place,
  port: number,
  stuck: readonly DiagSocket[],
): Promise<Partial<ServerActivity>> => {
  const holders = await holdersOf(place.pid, stuck, false);
  const isIdle = ({ inode, idleMs, sentMs, queued, hasReceived, hasSent }: DiagSocket): boolean =>
    inode !== 0 && queued === 0 && sentMs >= OVERDUE_MS && (!hasReceived || (hasSent && sentMs <= idleMs));
  const idle = await listSockets(place.netnsPath, "tcp", [STATE.ESTABLISHED], port, isIdle);
  const waits = await waitsOf(
    place,
    [...holders.values()].flat().map(({ pid }) => pid),
  );
  return { waits, idleClients: idle.length, idlePeer: idle[0]?.peer ?? "" };
};

const activityWithoutSocket = async (place: Place): Promise<Partial<ServerActivity> | undefined> => {
  if (place.pid === "self") return undefined;
  const pids = await processesBeside(place.pid);
  return { ...occupationOf(pids), waits: await waitsOf(place, pids) };
};

const reportOn = async (place: Place, { port, timeoutMs }: Probe): Promise<ServerReport> => {
  const start = performance.now();
  const group = place.pid === "self" ? undefined : groupOf(place.pid);
  const throttledMs = (): number => (group === undefined ? 0 : cpuDetails(...group).throttledUs / 1_000);
  const throttledBefore = throttledMs();
  const listeners = await listenersOn(place, port);
  const first = port === 0 ? undefined : await connectionsOn(place, port);
  const isFrozen = group !== undefined && restraints(...group).frozen;
  const stalled = isFrozen ? [] : await watchQueues(place, port, listeners, start + timeoutMs);
  const watchedMs = Math.round(performance.now() - start);
  // The program may not have had the time to notice that the probe has closed its connection.
  const isSuspect = first?.ignoresClose && first.unread + first.unanswered > 0;
  if (isSuspect && stalled.length === 0) await sleep(Math.min(OVERDUE_MS, timeoutMs));
  const connections = stalled.length > 0 || isSuspect ? await connectionsOn(place, port) : first;
  // The queue of a busy server may never become shorter, but then all connections in it are new.
  const waitingMs = connections?.waitingMs ?? 0;
  const isRenewed = waitingMs > 0 && waitingMs < watchedMs / 2;
  const holders = await holdersOf(place.pid, listeners, port === 0 && stalled.length === 0);
  const sockets = listeners.map((socket) => {
    const stuck = stalled.find(({ inode, udp }) => inode === socket.inode && (udp || !isRenewed));
    const device = deviceName(place.netnsPath, socket.ifindex);
    const processes = someOf(holders.get(socket.inode)!);
    return { ...(stuck ?? socket), device, processes, stalledMs: stuck === undefined ? 0 : watchedMs };
  });
  // A CPU limit that has been reached before may be why a request waits. Measuring that takes time.
  const mayStarve = throttledBefore > 0 && (waitingMs >= OVERDUE_MS || (connections?.overdue ?? 0) > 0);
  if (mayStarve && watchedMs < OVERDUE_MS) await sleep(OVERDUE_MS - watchedMs);
  const throttled =
    (mayStarve || watchedMs >= OVERDUE_MS) && throttledMs() - throttledBefore > (performance.now() - start) / 2;
  const limits = group && {
    ...restraints(...group),
    throttled,
    oomKills: oomKills(...group),
    isHeld: place.isHeld?.(),
  };
  const stuck = stalled.length > 0 ? stalled : [connections?.latest ?? []].flat();
  let activity: Partial<ServerActivity> | undefined;
  if (port > 0 && listeners.length === 0) activity = await activityWithoutSocket(place);
  else if (port > 0 && stuck.length > 0) activity = await activityAt(place, port, stuck);
  const devices = sockets.some(({ device }) => device !== "")
    ? deviceAddresses(place.netnsPath).slice(0, MOST_SOCKETS)
    : [];
  return ServerReport.fromPartial({
    ...connections,
    halfClosed: first?.halfClosed ?? 0,
    sockets,
    limits,
    devices,
    activity,
  });
};

/** The kernel walks the connections of all namespaces for each of these tables. */
const socketsInTables = async ({ pid }: Place, peer: string): Promise<OpenSocket[]> => {
  const read = async (table: (typeof TABLES)[number]) =>
    openSockets(table, await readIfThere(`/proc/${pid}/net/${table}`));
  return (await Promise.all(TABLES.map(read))).flat().filter(({ remote }) => remote === "" || remote === peer);
};

const listeningSockets = async ({ netnsPath }: Place): Promise<OpenSocket[]> => {
  const tcp = await listSockets(netnsPath, "tcp", [STATE.LISTEN], 0);
  const udp = await listSockets(netnsPath, "udp", [STATE.CLOSE], 0);
  return [...tcp, ...udp].slice(0, MOST_LISTED).map(({ udp, address, port }) => ({
    protocol: udp ? "udp" : "tcp",
    address: address === "0.0.0.0" || address === "::" ? "" : address,
    port,
    remote: "",
  }));
};

export const examineSockets = async (place: Place, probe: Probe): Promise<Result> => {
  const inTables = (): Promise<OpenSocket[]> => socketsInTables(place, probe.target);
  // A kernel may lack the modules tcp_diag and udp_diag.
  const all = await (probe.target === "" ? listeningSockets(place).catch(inTables) : inTables());
  const sockets = all.map((socket) => ({ ...socket, protocol: PROTOCOLS[socket.protocol] }));
  const result = { outcome: "answered", sockets };
  if (probe.target !== "" || (place.pid === "self" && probe.port === 0)) return result;
  return reportOn(place, probe).then(
    (server) => ({ ...result, server }),
    (error: Error) => ({ ...result, error: error.message }),
  );
};
