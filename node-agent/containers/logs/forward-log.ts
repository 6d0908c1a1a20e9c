// Forwards the log of a container to another receiver. It reads the log file, so a receiver that is slow or down never
// blocks the container. Meanwhile the file is rotated, and lines that are deleted before they were sent are lost.
import { writeFileSync } from "node:fs";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { succeeds } from "#base/attempt.ts";
import { backoffMs } from "#base/backoff.ts";
import { Mutex } from "#base/flow-control/mutex.ts";
import type { Logger } from "#base/log.ts";
import { createQueue, type Queue } from "#base/queue.ts";
import type { LogPiece } from "#node-agent/containers/logs/k8s-file.ts";
import { createLogSink, type LogSink } from "#node-agent/containers/logs/log-sink.ts";
import { readLogs } from "#node-agent/containers/logs/read-logs.ts";
import { createSkip, nextPosition, readPosition } from "#node-agent/containers/logs/sent-position.ts";
import type { Task } from "#proto/gen/types.ts";

/** The delay before a line is sent again. */
const BACKOFF = { firstMs: 200, longestMs: 10_000 };
/** How long the last lines of an ended container are kept for a receiver that is down. */
const LATE_MS = 60_000;
/**
 * A warning follows when the receiver has accepted nothing for this time. TCP notices earlier that the receiver's host
 * does not answer.
 */
const STALLED_MS = 15_000;
/** How often the position is written to disk. After a crash, the agent repeats the lines of this time. */
const SAVE_MS = 1_000;
/** Longer lines are sent in parts, as in Docker. */
export const MAX_BYTES = 16 << 10;
/** How much may wait while the receiver is slow, and how much is sent at once. */
const BATCH_BYTES = 64 << 10;
/** About what a line takes besides its text. */
const HEADER_BYTES = 100;
const sizeOf = (line: LogPiece): number => line.data.length + HEADER_BYTES;

/** After this many lines, a log waits for those of other containers and for the rest of the agent. */
const LINES_PER_TURN = 100;
const turns = new Mutex();
/** In each turn of the event loop, one log continues. */
const waitForTurn = (): Promise<void> => turns.run(() => nextTurn());

const partsOf = (line: LogPiece): LogPiece[] => {
  if (line.data.length <= MAX_BYTES) return [line];
  const count = Math.ceil(line.data.length / MAX_BYTES);
  return Array.from({ length: count }, (_, i) => ({
    ...line,
    data: line.data.subarray(i * MAX_BYTES, (i + 1) * MAX_BYTES),
    partial: line.partial || i < count - 1,
  }));
};

export type ForwardOptions = {
  readonly logPath: string;
  readonly sink: LogSink;
  /** Aborted when the log is complete. */
  readonly ended: AbortSignal;
  readonly logger: Logger;
};

export type Forwarding = {
  /** Resolves when all lines were sent, or when the forwarding was stopped. */
  readonly done: Promise<void>;
  /** Stops the forwarding. The next call of `forwardLog` continues it. */
  stop(): void;
};

export const forwardLog = ({ logPath, sink, ended, logger }: ForwardOptions): Forwarding => {
  const positionPath = `${logPath}.sent`;
  const stopped = new AbortController();
  const { signal } = stopped;
  // This also ends a call of `send` that waits for a receiver which does not read.
  signal.addEventListener("abort", sink.close, { once: true });
  let position = readPosition(positionPath);
  let savedAt = Date.now();

  const save = (): void => {
    savedAt = Date.now();
    // Fails if the disk is full, or the task was removed. Then some lines are repeated, or nobody needs the position.
    succeeds(() => writeFileSync(positionPath, JSON.stringify(position)));
  };

  /** For warnings: the time of the last line that was sent. */
  const sentUntil = () => (position.count > 0 ? { sentUntil: new Date(position.atUs / 1_000).toISOString() } : {});

  /** Repeats `work` until it succeeds or the forwarding is stopped. */
  const persist = async (failure: string, work: () => Promise<void>): Promise<void> => {
    for (let retries = 0; !signal.aborted; retries++)
      try {
        return await work();
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code === "EMSGSIZE") {
          logger.warn("the receiver accepts no line with so many fields, skipping it", { log: logPath, error });
          return;
        }
        if (retries === 0 && !signal.aborted) logger.warn(failure, { log: logPath, error });
        await sleep(backoffMs(retries, BACKOFF), undefined, { signal, ref: false }).catch(() => {});
      }
  };

  /** `files`: how many files were lost, if that is known. */
  const warnOfRotation = (files?: number): void =>
    logger.warn("log lines were rotated out before they could be forwarded", { log: logPath, files, ...sentUntil() });

  const read = async (lines: Queue<LogPiece>): Promise<void> => {
    const wasSent = createSkip(position);
    const all = { follow: true, tail: -1, since: 0, stdout: true, stderr: true };
    let count = 0;
    for await (const read of readLogs(logPath, { ...all, signal, ended, onLost: warnOfRotation }))
      for (const line of read) {
        // The file of the last line that was sent was deleted while the agent was down.
        if (count === 0 && position.count > 0 && line.atUs > position.atUs) warnOfRotation();
        if (++count % LINES_PER_TURN === 0) await waitForTurn();
        if (wasSent(line)) continue;
        lines.push(line);
        await lines.waitForRoom(BATCH_BYTES);
      }
  };

  const send = async (lines: readonly LogPiece[]): Promise<void> => {
    const parts = lines.flatMap(partsOf);
    for (const batch of sink.inBatches ? [parts] : parts.map((part) => [part]))
      await persist("failed to forward log, retrying", async () => {
        const warn = () => logger.warn("the log receiver accepts no lines, waiting", { log: logPath });
        const timer = setTimeout(warn, STALLED_MS).unref();
        await sink.send(batch).finally(() => clearTimeout(timer));
      });
  };

  const forward = async (): Promise<void> => {
    const lines = createQueue(sizeOf);
    read(lines).then(lines.end, lines.fail);
    let batch: LogPiece[] = [];
    let bytes = 0;
    for await (const line of lines) {
      batch.push(line);
      bytes += sizeOf(line);
      if (sink.inBatches && lines.size > 0 && bytes < BATCH_BYTES) continue;
      await send(batch);
      if (signal.aborted) return;
      position = batch.reduce(nextPosition, position);
      batch = [];
      bytes = 0;
      if (Date.now() - savedAt >= SAVE_MS) save();
    }
  };

  const giveUpLater = (): void => {
    const timer = setTimeout(() => {
      logger.warn("gave up forwarding the last log lines of an ended container", { log: logPath, ...sentUntil() });
      stopped.abort();
    }, LATE_MS).unref();
    signal.addEventListener("abort", () => clearTimeout(timer));
  };
  if (ended.aborted) giveUpLater();
  else ended.addEventListener("abort", giveUpLater, { once: true });

  const done = persist("failed to read log for forwarding, retrying", forward).finally(() => {
    save();
    stopped.abort();
  });
  const stop = (): void => {
    stopped.abort();
    // The agent may end before `done` resolves.
    save();
  };
  return { done, stop };
};

export type LogForwarder = {
  /** Forwards the log of a task if its log driver says so. */
  forward(writer: Pick<ForwardOptions, "logPath" | "ended"> & { readonly task: Task }): void;
  /** Stops all forwarding. A restarted agent continues it. */
  close(): void;
};

export const createLogForwarder = (hostname: string, logger: Logger): LogForwarder => {
  const running = new Set<Forwarding>();
  return {
    forward({ task, logPath, ended }) {
      const sink = createLogSink(task, hostname);
      if (sink === undefined) return;
      const forwarding = forwardLog({ logPath, sink, ended, logger });
      running.add(forwarding);
      void forwarding.done.then(() => running.delete(forwarding));
    },
    close() {
      for (const { stop } of running) stop();
    },
  };
};
