// Follows a standalone container: its state, its output and its exit code.

import { TswarmError } from "#base/errors.ts";
import { type Task, TaskState } from "#proto/gen/types.ts";
import { hasEnded } from "#proto/model/task.ts";
import type { Cli } from "#tsctl/cli.ts";
import { connectTerminal, type Program } from "#tsctl/connect-terminal.ts";
import { createRetry } from "#tsctl/connection/retry.ts";
import { follow } from "#tsctl/connection/watch.ts";
import { writeLine } from "#tsctl/output/control-characters.ts";

/** The exit code for a container that never ran, as in Docker. */
const NOT_STARTED = 125;

const stateOf = (task: Task | undefined): TaskState => task?.status?.state ?? TaskState.TASK_NEW;

/**
 * Watches a task until `until` returns true, the task is removed, or `signal` is aborted.
 * @return the last known state; undefined if the task did not exist
 */
export const watchTask = async (
  cli: Cli,
  id: string,
  until: (task: Task) => boolean,
  signal: AbortSignal,
): Promise<Task | undefined> => {
  let last: Task | undefined;
  let gone = false;
  await follow(
    cli,
    [{ table: "task", id, serviceId: "", nodeId: "" }],
    {
      load: async () => {
        try {
          last = (await (await cli.control()).getTask({ ref: id })).task;
        } catch (error) {
          if (!(error instanceof TswarmError) || error.code !== "not_found") throw error;
          gone = true;
        }
      },
      event: ({ action, object }) => {
        if (object?.object?.$case !== "task") return;
        // Events can be older than the state that was loaded.
        if ((object.object.value.meta?.version ?? 0) >= (last?.meta?.version ?? 0)) last = object.object.value;
        gone = action === "remove";
      },
      settled: () => gone || (last !== undefined && until(last)),
    },
    signal,
  );
  return last;
};

/** The last state of a task that was removed after `known`. Undefined if the manager no longer has the events. */
const stateAtRemoval = async (cli: Cli, known: Task): Promise<Task | undefined> => {
  const signal = cli.interrupt();
  if (known.meta === undefined || signal.aborted) return undefined;
  const request = {
    selectors: [{ table: "task", id: known.id, serviceId: "", nodeId: "" }],
    since: known.meta.version,
  };
  for await (const { events, snapshot, version } of (await cli.control()).watch(request, { signal })) {
    if (snapshot || (events.length === 0 && version !== request.since)) break;
    const removed = events.find(({ action }) => action === "remove")?.object?.object;
    if (removed?.$case === "task") return removed.value;
  }
  return undefined;
};

/**
 * Waits until a container has started. If the container has to wait for something, prints what it is and returns.
 * @return 0, or Docker's exit code if the container failed to start
 */
export const waitUntilStarted = async (cli: Cli, started: Task): Promise<number> => {
  const seen = await watchTask(
    cli,
    started.id,
    (task) => stateOf(task) >= TaskState.TASK_RUNNING || pendingReason(task) !== "",
    cli.interrupt(),
  );
  // With --rm, a container whose start has failed may be gone already.
  const last = seen ?? (await stateAtRemoval(cli, started));
  const why = last === undefined ? "" : pendingReason(last);
  if (why !== "") writeLine(cli.err, `waiting: ${why}`);
  return last !== undefined && hasNotRun(last) ? exitCode(cli, last) : 0;
};

/** Why the task has no node yet. Empty if it has one, or if it was not scheduled yet. */
const pendingReason = (task: Task): string =>
  stateOf(task) < TaskState.TASK_ASSIGNED ? (task.status?.error ?? "") : "";

export type FollowOptions = {
  readonly tty: boolean;
  readonly interactive: boolean;
  readonly detachKeys: string;
  /** Whether Ctrl-C and SIGTERM stop the container. Otherwise they only end the connection. */
  readonly sigProxy: boolean;
  /** "stdout" and "stderr". Without them, only the input is sent. Default: both. */
  readonly outputs?: readonly string[];
};

/** The reasons why a container waits are only looked up for one that has not started after this time. */
const PATIENCE_MS = 1_000;

/**
 * Connects the terminal with a container until it has ended, or until the end of the input if it has no output.
 * @return its exit code; undefined if it continues without the user
 */
export const followContainer = async (cli: Cli, started: Task, options: FollowOptions): Promise<number | undefined> => {
  const { id } = started;
  const { tty, interactive, detachKeys, sigProxy, outputs = ["stdout", "stderr"] } = options;
  const control = await cli.control();
  const stop = async (): Promise<void> => {
    try {
      await control.stopContainer({ ref: id, signal: "" });
    } catch {
      // Only containers on a node can be stopped. This one still waits for a node, so remove it.
      await control.removeContainer({ ref: id, force: true });
    }
  };
  const attached = new AbortController();
  void cli.sleep(PATIENCE_MS, attached.signal).then(() => reportWaiting(cli, id, attached.signal));
  const size = tty ? cli.terminalSize() : undefined;
  const [stdout, stderr] = [outputs.includes("stdout"), outputs.includes("stderr")];
  const onInterrupt = (): void => void stop().catch((error) => cli.err.write(`tsctl: ${error.message}\n`));
  const program: Program = {
    first: {
      $case: "attach",
      value: { ref: id, stdin: interactive, stdout, stderr, size, nodeId: started.nodeId, run: started.run },
    },
    call: control.attach,
    tty,
    interactive,
    detachKeys,
    onStarted: () => attached.abort(),
    isOnlyInput: outputs.length === 0,
    onInterrupt: sigProxy ? onInterrupt : "leave",
  };
  // Ctrl-C may have been pressed while the container was created.
  if (cli.interrupt().aborted && sigProxy) onInterrupt();
  const retry = createRetry(cli);
  try {
    for (;;)
      try {
        return await connectTerminal(cli, program);
      } catch (error) {
        // Input can't be read again.
        if (interactive) throw error;
        await retry.after(error);
        cli.err.write("warning: the connection was lost, so some output may be missing: see `tsctl logs`\n");
        const last = await watchTask(cli, id, () => true, new AbortController().signal);
        if (last === undefined || hasEnded(last)) return exitCode(cli, last ?? started);
      }
  } finally {
    attached.abort();
  }
};

/** Prints why a container has no node yet, and again whenever the reason changes. */
const reportWaiting = async (cli: Cli, id: string, signal: AbortSignal): Promise<void> => {
  let reported = "";
  if (signal.aborted) return;
  const isOver = (task: Task): boolean => {
    const waiting = pendingReason(task);
    if (waiting !== "" && waiting !== reported) writeLine(cli.err, `waiting: ${waiting}`);
    reported = waiting;
    return hasEnded(task);
  };
  await watchTask(cli, id, isOver, signal).catch(() => {});
};

/** Whether a task has ended without executing its command. */
const hasNotRun = ({ status }: Task): boolean => {
  const state = status?.state ?? TaskState.TASK_NEW;
  return state > TaskState.TASK_FAILED || (state === TaskState.TASK_FAILED && status?.exitCode === 0);
};

const exitCode = (cli: Cli, task: Task): number => {
  const { name, status } = task;
  if (hasEnded(task) && !hasNotRun(task)) return status!.exitCode;
  writeLine(cli.err, `tsctl: ${name} did not run: ${status?.error || status?.message || "it was removed"}`);
  // The agent reports 127 if the command was not found, and 126 if it can't be executed.
  return status?.exitCode || NOT_STARTED;
};
