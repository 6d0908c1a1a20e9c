// Reads the lines of HAProxy's request log from a FIFO. If that is full, as while no agent runs, HAProxy drops further lines.
// It also drops a line if another of its threads has lost the CPU while it was writing one.

import { closeSync, readSync } from "node:fs";
import { attempt } from "#base/attempt.ts";
import { WIDE_PIPE_BYTES, widenPipe } from "#base/linux/descriptors.ts";
import { watchFd } from "#base/linux/poll.ts";
import { openFifo } from "./output.ts";
import type { Ask } from "./runtime-api.ts";
import type { ProxyOptions } from "./types.ts";

/** Lines collect for so long, because waking the agent for each request would cost more than the request. */
const PAUSE_MS = 100;

export type RequestPipe = {
  readonly fd: number;
  /** Passes on the waiting lines, and from now on all others. */
  read(): void;
  close(): void;
};

export const openRequestPipe = (folder: string, onLines: (lines: readonly string[]) => void): RequestPipe => {
  const fd = openFifo(folder, "requests");
  widenPipe(fd);
  // Each line is one write, and one read empties the pipe. So no line is split.
  const buffer = Buffer.allocUnsafe(WIDE_PIPE_BYTES);
  let cancel = (): void => {};
  let isOpen = true;
  const read = (): void => {
    if (!isOpen) return;
    cancel();
    const length = attempt(() => readSync(fd, buffer)) ?? 0;
    if (length === 0) {
      cancel = watchFd(fd, "readable", read);
      return;
    }
    const timer = setTimeout(read, PAUSE_MS);
    cancel = () => clearTimeout(timer);
    onLines(buffer.toString("latin1", 0, length).split("\n"));
  };
  return {
    fd,
    read,
    close() {
      if (!isOpen) return;
      isOpen = false;
      cancel();
      closeSync(fd);
    },
  };
};

/** Returns a function that warns if the process has dropped lines since the previous call. */
export const watchDroppedLines = (ask: Ask, { logger, onDropped }: ProxyOptions): (() => Promise<void>) => {
  let known = { pid: "", total: 0 };
  return async () => {
    const info = await ask("show info");
    const pid = /^Pid: (\d+)$/m.exec(info)?.[1] ?? "";
    const total = Number(/^DroppedLogs: (\d+)$/m.exec(info)?.[1] ?? 0);
    const lines = pid === known.pid ? total - known.total : total;
    known = { pid, total };
    if (lines <= 0) return;
    logger.warn("request logs and statistics miss requests of the proxy", { total });
    onDropped?.(lines);
  };
};
