// Reads logs across interruptions, such as a change of the leader: what to request next, and which of the received lines are
// new. Pure.

import type { LogLine, LogsRequest } from "#proto/gen/control.ts";
import { createLogCursor } from "#proto/model/log-cursor.ts";

export type ResumedLog = {
  /** Returns the request for the next stream. Must be called before each one. */
  next(): LogsRequest;
  /** Returns the lines that no earlier stream has contained. `openedAt`: when this stream was opened, in ms since the epoch. */
  received(lines: readonly LogLine[], openedAt: number): LogLine[];
  /** Whether anything was received. If the source does not exist after that, it was removed, and the log is complete. */
  hasBegun(): boolean;
};

export const createResumedLog = (request: Omit<LogsRequest, "seen">): ResumedLog => {
  const { follow, tail, since } = request;
  const cursor = createLogCursor();
  let begunAt: number | undefined;
  /**
   * Later streams must not apply `tail`: it would cut off lines that were written meanwhile. They contain everything since
   * the first stream instead, and the cursor drops what was already read.
   */
  const range = (): Pick<LogsRequest, "tail" | "since"> =>
    !follow || tail < 0 || begunAt === undefined ? { tail, since } : { tail: -1, since: Math.max(since, begunAt) };
  return {
    next() {
      cursor.restart();
      return { ...request, ...range(), seen: cursor.positions() };
    },
    received(lines, openedAt) {
      begunAt ??= openedAt;
      return lines.filter(cursor.isNew);
    },
    hasBegun: () => begunAt !== undefined,
  };
};
