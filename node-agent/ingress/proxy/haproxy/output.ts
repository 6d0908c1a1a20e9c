// Brings HAProxy's messages to the agent's log. They pass through a FIFO, which keeps 64 KiB of them while no agent runs.
import { closeSync, constants, existsSync, openSync, readSync } from "node:fs";
import { join } from "node:path";
import { attempt } from "#base/attempt.ts";
import { watchFd } from "#base/linux/poll.ts";
import { makeNode } from "#base/linux/special-files.ts";
import type { Logger } from "#base/log.ts";

/** HAProxy also warns of what the agent has asked for. */
const EXPECTED = /^\[NOTICE\]|maintenance|has no server available|Proxy \S+ stopped|no SSL certificate specified|^$/;
const KEPT_LINES = 5;

export type Output = {
  /** For the stderr of processes. They can read it too and it does not block, so writing never harms them. */
  readonly fd: number;
  /** Returns the last unexpected messages since the previous call. */
  takeRecent(): string;
  close(): void;
};

export const openFifo = (folder: string, name: string): number => {
  const path = join(folder, name);
  if (!existsSync(path)) makeNode(path, constants.S_IFIFO | 0o600, 0, 0);
  return openSync(path, constants.O_RDWR | constants.O_NONBLOCK);
};

export const followOutput = (folder: string, logger: Logger): Output => {
  const fd = openFifo(folder, "output");
  const buffer = Buffer.alloc(64 << 10);
  let recent: string[] = [];
  let rest = "";
  let isOpen = true;
  const read = (): void => {
    const length = attempt(() => readSync(fd, buffer)) ?? 0;
    const lines = (rest + buffer.toString("utf8", 0, length)).split("\n");
    rest = lines.pop()!.slice(-buffer.length);
    for (const text of lines.filter((line) => !EXPECTED.test(line))) {
      logger.warn("HAProxy reported a problem", { text });
      recent = [...recent, text].slice(-KEPT_LINES);
    }
  };
  const unwatch = watchFd(fd, "readable", read);
  return {
    fd,
    takeRecent: () => {
      if (isOpen) read();
      return recent.splice(0).join("; ");
    },
    close: () => {
      if (!isOpen) return;
      isOpen = false;
      unwatch();
      closeSync(fd);
    },
  };
};
