// Receives the lines of HAProxy's request log on a Unix socket. While nobody reads, they wait in HAProxy's ring.
import { rmSync } from "node:fs";
import { createServer, type Socket } from "node:net";
import { join } from "node:path";
import { addAbortSignal } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { unixListener } from "#base/linux/unix-sockets.ts";
import type { Logger } from "#base/log.ts";
import { REQUEST_LOG } from "#proto/model/requests.ts";
import { type Folder, share } from "./folder.ts";
import { LOG_SOCKET } from "./request-lines.ts";
import { withShortPath } from "./runtime-api.ts";

/** After a small read, lines collect for so long. Waking the agent for each request would cost more than the request. */
const PAUSE_MS = 250;
const SMALL_BYTES = 8 << 10;

export type RequestSocket = {
  /** Passes on the waiting lines, and from now on all others. */
  read(): void;
  close(): void;
};

export const openRequestSocket = (
  folder: Folder,
  logger: Logger,
  onLines: (lines: readonly string[]) => void,
): RequestSocket => {
  const closed = new AbortController();
  const reading = Promise.withResolvers<void>();
  const warn = (error: unknown): void => {
    if (!closed.signal.aborted) logger.warn("failed to read the proxy's request log", { error });
  };
  const receive = async (socket: Socket): Promise<void> => {
    addAbortSignal(closed.signal, socket).on("error", warn);
    await reading.promise;
    let rest = "";
    for await (const chunk of socket as AsyncIterable<Buffer>) {
      const lines = (rest + chunk.toString("latin1")).split("\n");
      rest = lines.pop()!.slice(0, REQUEST_LOG.lineBytes);
      onLines(lines);
      if (chunk.length < SMALL_BYTES) await sleep(PAUSE_MS);
    }
  };
  rmSync(join(folder.path, LOG_SOCKET), { force: true });
  createServer({ highWaterMark: 1 }, (socket) => receive(socket).catch(warn))
    .on("error", warn)
    .listen({ fd: withShortPath(folder.path, LOG_SOCKET, unixListener), signal: closed.signal });
  share(folder, LOG_SOCKET, 0o660);
  return { read: reading.resolve, close: () => closed.abort() };
};
