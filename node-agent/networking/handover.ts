// Keeps sockets open between the end of one agent and the start of the next. Packets then wait in the sockets instead of
// being refused. The agent that stops gives them to a process that only sleeps, and the next one takes them from there.
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { closeFd, highFd } from "#base/linux/descriptors.ts";
import { isAlive, type ProcessId, pidfdGetFd, pidfdOpen, processId, SIGKILL, sendSignal } from "#base/linux/pidfd.ts";
import { PROGRAM_ENV, spawn } from "#base/linux/spawn.ts";

/**
 * How long the sockets stay open without an agent. glibc waits this long for a DNS answer. An agent of format 2 does not
 * take the sockets, and can't open its own before this time is over.
 */
export const HANDOVER_MS = 10_000;

/** Descriptors by a name of the caller's choice. */
export type Sockets = Map<string, number>;

/** The holder has the sockets in the order of their names, after its standard streams. */
type Handover = { readonly holder: ProcessId; readonly names: readonly string[] };

const STREAMS = ["null", "null", "null"] as const;

/** Starts the holder, and describes it in the file `path`. The caller still has to close its descriptors. */
export const handOver = (path: string, sockets: Sockets): void => {
  if (sockets.size === 0) return;
  const { pid } = spawn(["sleep", String(HANDOVER_MS / 1000)], [...STREAMS, ...sockets.values()], PROGRAM_ENV);
  const handover: Handover = { holder: processId(pid), names: [...sockets.keys()] };
  writeFileSync(path, JSON.stringify(handover));
};

const copySockets = ({ holder, names }: Handover, sockets: Sockets): void => {
  const pidfd = pidfdOpen(holder.pid);
  try {
    if (!isAlive(holder)) return;
    for (const [i, name] of names.entries()) sockets.set(name, highFd(pidfdGetFd(pidfd, STREAMS.length + i)));
  } finally {
    closeFd(pidfd);
    sendSignal(holder, SIGKILL);
  }
};

/** Returns the sockets that an earlier agent has handed over, if they are still open. The caller owns them. */
export const takeOver = (path: string): Sockets => {
  const sockets: Sockets = new Map();
  try {
    copySockets(JSON.parse(readFileSync(path, "utf8")), sockets);
  } catch {
    // There was no handover, or its time is over. The caller opens new sockets.
  }
  rmSync(path, { force: true });
  return sockets;
};
