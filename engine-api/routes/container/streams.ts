// The output and input of containers: logs, attached clients, and the end.

import { uptime } from "node:os";
import { type Duplex, Readable } from "node:stream";
import { TswarmError } from "#base/errors.ts";
import { untilEndIsKnown } from "#client/container-runs.ts";
import { acrossLeaders } from "#client/retry.ts";
import { readLogs } from "#client/streams.ts";
import { followTask } from "#client/watch.ts";
import { detachKeysOf } from "#engine-api/http/detach-keys.ts";
import { errorFrame, RAW_STREAM, streamType } from "#engine-api/http/framing.ts";
import { flagOf } from "#engine-api/http/query.ts";
import { type Answer, type Api, type Call, managersOf, type Route } from "#engine-api/http/route.ts";
import { sizeFrom } from "#engine-api/routes/container/exec.ts";
import { findContainer, notRunning, removeTask, untilGone } from "#engine-api/routes/container/find-container.ts";
import { openTerminal, untilDrained } from "#engine-api/routes/container/terminal.ts";
import { networkMode } from "#engine-api/translate/container/parts.ts";
import { startFailure } from "#engine-api/translate/container/state.ts";
import { containerStats, NO_EARLIER_READING } from "#engine-api/translate/container/stats.ts";
import { createExitWatch, isExitCondition } from "#engine-api/translate/container/wait.ts";
import { containerEvent } from "#engine-api/translate/events.ts";
import { detailsText, type LogSelection, logSelection, logText } from "#engine-api/translate/logs.ts";
import type { LogLine, Usage } from "#proto/gen/control.ts";
import type { ContainerSpec, Task } from "#proto/gen/types.ts";
import { containerState, hasProcess, isAutoRemoved } from "#proto/model/container.ts";
import { containerId } from "#proto/model/container-id.ts";
import { hasEnded } from "#proto/model/task.ts";
import { logAttributes } from "#specs/container/logging.ts";

/** The container, task or service whose log is read. */
type Writer = {
  readonly ref: string;
  readonly container: ContainerSpec;
  /** More attributes of a line, for the parameter `details`. */
  readonly originOf?: (line: LogLine) => Record<string, string>;
};

/** @param isRaw whether to leave out the frames that say which output a line is from */
async function* logOf(
  { query, signal }: Call,
  api: Api,
  { ref, container, originOf }: Writer,
  { timestamps, ...request }: LogSelection,
  isRaw: boolean,
): AsyncGenerator<Uint8Array> {
  const attributes = flagOf(query, "details") ? logAttributes(container) : undefined;
  const detailsOf = attributes && ((line: LogLine) => detailsText({ ...attributes, ...originOf?.(line) }));
  const missing: string[] = [];
  for await (const { lines, warnings } of readLogs(managersOf(api, request.follow), { ...request, ref }, signal)) {
    if (!request.follow) missing.push(...warnings);
    if (lines.length > 0) yield logText(lines, { timestamps, detailsOf, isRaw });
  }
  if (missing.length === 0) return;
  // Without frames, only a broken connection shows a failure.
  if (isRaw) throw new TswarmError("unavailable", missing.join("; "));
  yield errorFrame(missing.join("; "));
}

type LogAnswer = { readonly headers: Record<string, string>; readonly stream: AsyncGenerator<Uint8Array> };

export const logAnswer = (call: Call, api: Api, writer: Writer, selection: LogSelection): LogAnswer => ({
  headers: { "Content-Type": streamType(call.version, writer.container.tty) },
  stream: logOf(call, api, writer, selection, writer.container.tty),
});

const writerOf = ({ id, spec }: Task): Writer => ({ ref: id, container: spec!.container! });

async function* beforeEndEvent(api: Api, task: Task, log: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  const release = api.events.holdEnd(containerId(task.id));
  try {
    yield* log;
  } finally {
    release();
  }
}

const containerLogs = async (call: Call, api: Api): Promise<Answer> => {
  const selection = logSelection(call.query, Date.now());
  const { task } = await findContainer(api, call.params.id!);
  const driver = task.spec?.container?.logging?.driver;
  if (driver === "none") throw new TswarmError("unsupported", "configured logging driver does not support reading");
  // Docker does not wait for a start.
  const follow = selection.follow && containerState(task) !== "created";
  if (!follow) return logAnswer(call, api, writerOf(task), { ...selection, follow });
  // As in Docker, the stream ends with the run. Compose follows each run anew.
  const { headers, stream } = logAnswer(call, api, writerOf(task), { ...selection, oneRun: true });
  return { headers, stream: beforeEndEvent(api, task, stream) };
};

type Streams = { readonly stdin: boolean; readonly stdout: boolean; readonly stderr: boolean };

const streamsOf = ({ query }: Call): Streams => ({
  stdin: flagOf(query, "stdin"),
  stdout: flagOf(query, "stdout"),
  stderr: flagOf(query, "stderr"),
});

/** Attaches to a container. The caller must `serve` the client, or `leave`. */
const openAttachment = async (call: Call, api: Api, { stdin, stdout, stderr }: Streams, hasFrames: boolean) => {
  const { query } = call;
  const { task } = await findContainer(api, call.params.id!);
  const tty = task.spec?.container?.tty ?? false;
  const detachKeys = detachKeysOf(query.get("detachKeys") ?? "");
  if (containerState(task) === "paused")
    throw new TswarmError(
      "conflict",
      `Container ${containerId(task.id)} is paused, unpause the container before attach.`,
    );
  const isRaw = tty || !hasFrames;
  const earlier = { follow: false, tail: -1, since: 0, stdout, stderr, timestamps: false };
  const run = hasEnded(task) ? task.status!.run + 1 : undefined;
  const isStreaming = flagOf(query, "stream");
  const terminal = isStreaming
    ? openTerminal({
        first: {
          input: {
            $case: "attach",
            value: { ref: task.id, nodeId: task.nodeId, stdin, stdout, stderr, size: undefined, run },
          },
        },
        open: (inputs, signal) => api.control.attach(inputs, { signal }),
        stdin,
        isRaw,
        detachKeys: tty ? detachKeys : undefined,
      })
    : undefined;
  await terminal?.started;
  api.events.add(containerEvent(task, "attach", Date.now()));
  const leave = (): void => terminal?.leave();
  return {
    tty,
    leave,
    async serve(connection: Duplex): Promise<void> {
      const release = api.events.holdEnd(containerId(task.id));
      try {
        if (flagOf(query, "logs"))
          for await (const piece of logOf(call, api, writerOf(task), earlier, isRaw)) {
            if (connection.destroyed) return;
            if (!connection.write(piece)) await untilDrained(connection);
          }
        await terminal?.serve(connection);
      } finally {
        release();
        leave();
      }
    },
  };
};

const attach = async (call: Call, api: Api): Promise<Answer> => {
  try {
    const { tty, serve } = await openAttachment(call, api, streamsOf(call), true);
    return { contentType: streamType(call.version, tty), serve };
  } catch (error) {
    if (TswarmError.from(error).code !== "not_found") throw error;
    // Docker sends no JSON here, and clients print what they get.
    return {
      status: 404,
      headers: { "Content-Type": RAW_STREAM },
      stream: Readable.from([`${(error as Error).message}\r\n`]),
    };
  }
};

const attachWebSocket = async (call: Call, api: Api): Promise<Answer> => {
  // Before version 1.42, clients could not choose.
  const streams = call.version < 42 ? { stdin: true, stdout: true, stderr: true } : streamsOf(call);
  const { serve, leave } = await openAttachment(call, api, streams, false);
  if (call.signal.aborted) leave();
  call.signal.addEventListener("abort", leave);
  return { serveMessages: serve };
};

const resize = async (call: Call, api: Api): Promise<Answer> => {
  const size = sizeFrom(call.query);
  const { task } = await findContainer(api, call.params.id!);
  if (!hasProcess(task)) throw notRunning(task);
  const start = { ref: task.id, nodeId: task.nodeId, stdin: false, stdout: false, stderr: false, size };
  const leave = new AbortController();
  const inputs = async function* () {
    yield { input: { $case: "attach" as const, value: start } };
  };
  try {
    // The size is set when the client is attached.
    for await (const _ of api.control.attach(inputs(), { signal: leave.signal })) break;
  } finally {
    leave.abort();
  }
  api.events.add(
    containerEvent(task, "resize", Date.now(), { height: String(size.rows), width: String(size.columns) }),
  );
  return { status: 200 };
};

/**
 * Docker's clients wait before they start the container, and need the headers before that. So the first state is read before the
 * answer begins.
 */
const wait = async (call: Call, api: Api): Promise<Answer> => {
  // Conditions came with version 1.30.
  const condition = (call.version >= 30 && call.query.get("condition")) || "not-running";
  if (!isExitCondition(condition)) throw new TswarmError("invalid", `invalid condition: "${condition}"`);
  const { task } = await findContainer(api, call.params.id!);
  if (condition === "next-exit") await untilEndIsKnown(managersOf(api), task, call.signal);
  const states = followTask(managersOf(api), task.id, call.signal);
  const first = await states.next();
  const exits = createExitWatch(condition, first.value ?? task);
  const result = (StatusCode: number, Message = ""): string =>
    `${JSON.stringify(Message === "" ? { StatusCode } : { StatusCode, Error: { Message } })}\n`;
  const stream = async function* (): AsyncGenerator<string> {
    if (first.done) return yield result(exits.last);
    if (exits.code !== undefined) return yield result(exits.code, startFailure(first.value));
    for await (const state of states) {
      exits.see(state);
      if (exits.code !== undefined) return yield result(exits.code);
      if (exits.isRestarted) return yield result(api.events.lastExitCode(containerId(task.id)) ?? exits.last);
      // The managers keep it for some seconds, so that its output can be read. This client gets the output already.
      if (condition === "removed" && exits.hasEnded && isAutoRemoved(state)) await removeTask(api, task.id);
    }
    await untilGone(api, task.id, call.signal);
    return yield result(exits.last);
  };
  return { headers: { "Content-Type": "application/json" }, stream: stream() };
};

const top = async ({ params, query }: Call, api: Api): Promise<Answer> => {
  const { task } = await findContainer(api, params.id!);
  if (!hasProcess(task)) throw notRunning(task);
  const psArgs = (query.get("ps_args") ?? "").split(/\s+/).filter((word) => word !== "");
  const { titles, processes } = await api.control.processes({ ref: task.id, psArgs });
  api.events.add(containerEvent(task, "top", Date.now()));
  return { body: { Titles: titles, Processes: processes.map(({ values }) => values) } };
};

/** Measures once, or every second until the client leaves or the container is removed. `mode` is its NetworkMode. */
async function* readStats(
  { query, signal }: Call,
  api: Api,
  task: Task,
  mode: string,
  watch: boolean,
): AsyncGenerator<string> {
  const request = { refs: [task.id], nodes: [task.nodeId], hosts: false, all: true, watch };
  let earlier: Usage | undefined;
  const answers = acrossLeaders(managersOf(api, watch), signal, (control) => control.stats(request, { signal }));
  try {
    for await (const { containers, error } of answers) {
      const container = containers.find(({ taskId }) => taskId === task.id);
      // The managers list it until it is removed, also without a process.
      if (watch && container === undefined && !error) return;
      const usage = container?.usage;
      const reading = containerStats(task, mode, usage, Date.now(), uptime() * 1_000, earlier);
      earlier = usage;
      yield `${JSON.stringify(flagOf(query, "one-shot") ? { ...reading, ...NO_EARLIER_READING } : reading)}\n`;
    }
  } catch (error) {
    if (!watch || TswarmError.from(error).code !== "not_found") throw error;
  }
}

const stats = async (call: Call, api: Api): Promise<Answer> => {
  const { task, networks } = await findContainer(api, call.params.id!);
  const mode = networkMode(task, new Map(networks.map((network) => [network.id, network])));
  const isStream = flagOf(call.query, "stream", true);
  if (isStream && flagOf(call.query, "one-shot"))
    throw new TswarmError("invalid", "cannot have stream=true and one-shot=true");
  return { headers: { "Content-Type": "application/json" }, stream: readStats(call, api, task, mode, isStream) };
};

export const streamRoutes: readonly Route[] = [
  { method: "GET", path: "/containers/{id}/logs", handle: containerLogs },
  { method: "POST", path: "/containers/{id}/attach", handle: attach },
  // Clients can type into the container.
  { method: "GET", path: "/containers/{id}/attach/ws", isPrivileged: true, handle: attachWebSocket },
  { method: "POST", path: "/containers/{id}/resize", handle: resize },
  { method: "POST", path: "/containers/{id}/wait", handle: wait },
  {
    method: "GET",
    path: "/containers/{id}/top",
    // ps(1) can show the environment, to which many programs add secrets that they have read from files.
    isPrivileged: (query) => query.has("ps_args"),
    handle: top,
  },
  { method: "GET", path: "/containers/{id}/stats", handle: stats },
];
