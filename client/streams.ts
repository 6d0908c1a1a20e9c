// Reads logs, events and the answers of nodes across changes of the leader, without losing or repeating any.
import { TswarmError } from "#base/errors.ts";
import { type Connection, type Control, connectionTo } from "#client/connection.ts";
import { acrossLeaders, ELECTION_MS, streamEnded } from "#client/retry.ts";
import type {
  DoctorRequest,
  DoctorResponse,
  EventsRequest,
  EventsResponse,
  LogsRequest,
  LogsResponse,
} from "#proto/gen/control.ts";
import { createLogCursor } from "#proto/model/log-cursor.ts";
import { linesOf } from "#proto/model/log-lines.ts";

export const readLogs = (
  connection: Connection,
  request: Omit<LogsRequest, "seen">,
  signal?: AbortSignal,
): AsyncGenerator<LogsResponse> => {
  const { follow, tail, since } = request;
  const cursor = createLogCursor();
  let begunAt: number | undefined;
  return acrossLeaders(connection, signal, async function* (control) {
    // Later streams must not apply `tail`: it would cut off lines that were written meanwhile. They contain everything since
    // the first stream instead, and the cursor drops what was already read.
    const range = follow && tail >= 0 && begunAt !== undefined ? { tail: -1, since: Math.max(since, begunAt) } : {};
    const opened = connection.monotonic();
    cursor.restart();
    try {
      for await (const response of control.logs(
        { ...request, ...range, seen: cursor.positions() },
        { signal, packsLines: true },
      )) {
        // A client may only learn the time of the cluster from a response.
        begunAt ??= Math.floor(connection.now() - (connection.monotonic() - opened));
        yield { lines: linesOf(response).filter(cursor.isNew), warnings: response.warnings };
      }
    } catch (error) {
      // The log is complete if the service or task was removed while the stream was interrupted.
      if (begunAt === undefined || TswarmError.from(error).code !== "not_found") throw error;
    }
  });
};

/** With `follow`, the events end only when `signal` is aborted. */
export const readEvents = (
  connection: Connection,
  request: Omit<EventsRequest, "after">,
  signal?: AbortSignal,
): AsyncGenerator<EventsResponse> => {
  let after: number | undefined;
  return acrossLeaders(connection, signal, async function* (control) {
    for await (const response of control.events({ ...request, after }, { signal })) {
      after = response.version;
      yield response;
    }
    if (request.follow) throw streamEnded("events");
  });
};

/** Yields one answer of each node's doctor. Waits for an election, but not for a lost quorum. */
export async function* examineNodes(control: Control, request: DoctorRequest): AsyncGenerator<DoctorResponse> {
  const connection: Connection = {
    ...connectionTo(control, ELECTION_MS),
    isTransient: ({ code }) => code === "not_leader",
  };
  const seen = new Set<string>();
  for await (const answer of acrossLeaders(connection, undefined, () => control.doctor(request))) {
    if (!seen.has(answer.nodeId)) yield answer;
    seen.add(answer.nodeId);
  }
}
