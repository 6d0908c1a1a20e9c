// Follows a standalone container: its state, its output and its exit code.

import { TswarmError } from "#base/errors.ts";
import { pendingReason, untilStarted } from "#client/container-runs.ts";
import { retried } from "#client/retry.ts";
import { readTask, untilTask } from "#client/watch.ts";
import type { Task } from "#proto/gen/types.ts";
import { containerState } from "#proto/model/container.ts";
import { hasEnded } from "#proto/model/task.ts";
import { progressOf } from "#proto/model/task-progress.ts";
import type { Cli } from "#tsctl/cli.ts";
import { connectTerminal, type Program } from "#tsctl/connect-terminal.ts";
import { warn, writeLine } from "#tsctl/output/control-characters.ts";

/** The exit code for a container that never ran, as in Docker. */
const NOT_STARTED = 125;

/**
 * Waits until a container has started. If the container has to wait for something, prints what it is and returns.
 * @return 0, or Docker's exit code if the container failed to start
 */
export const waitUntilStarted = async (cli: Cli, started: Task): Promise<number> => {
  const over = new AbortController();
  void reportWaiting(cli, started.id, over.signal, transferOf);
  const last = await untilStarted(cli, started, cli.interrupt()).finally(() => over.abort());
  const why = last === undefined ? "" : pendingReason(last);
  if (why !== "") writeLine(cli.err, `waiting: ${why}`);
  if (last?.status?.warning) warn(cli, last.status.warning);
  return last !== undefined && hasNotRun(last) ? exitCode(cli, last) : 0;
};

export type FollowOptions = {
  readonly tty: boolean;
  readonly interactive: boolean;
  readonly detachKeys: string;
  /** Whether Ctrl-C and SIGTERM stop the container. Otherwise they only end the connection. */
  readonly sigProxy: boolean;
  /** "stdout" and "stderr". Without them, only the input is sent. Default: both. */
  readonly outputs?: readonly string[];
  /** Throw `unknown_outcome` if the connection is lost, instead of going on without a part of the output. */
  readonly needsAllOutput?: boolean;
};

/** The reasons why a container waits are only looked up for one that has not started after this time. */
const PATIENCE_MS = 1_000;
const RECONNECT_MS = 200;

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
  void reportWaiting(cli, id, attached.signal, (task) => pendingReason(task) || transferOf(task));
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
  /** Throws if it could not attach. The loss of a working connection is a result, so that each outage has its own time limit. */
  const reconnect = async (): Promise<number | undefined | "lost"> => {
    const last = await readTask(await cli.control(), id);
    cli.err.write("warning: the connection was lost, so some output may be missing: see `tsctl logs`\n");
    if (last === undefined || hasEnded(last)) return exitCode(cli, last ?? started);
    let wasAttached = false;
    const onStarted = (): void => {
      wasAttached = true;
      attached.abort();
    };
    return connectTerminal(cli, { ...program, onStarted }).catch((error) => {
      if (wasAttached && TswarmError.from(error).retryable) return "lost" as const;
      throw error;
    });
  };
  try {
    return await connectTerminal(cli, program);
  } catch (error) {
    if (options.needsAllOutput && TswarmError.from(error).retryable)
      throw new TswarmError(
        "unknown_outcome",
        `the connection to ${started.name} was lost, so its output is incomplete and its exit code is unknown. It may still run: see tsctl ps`,
      );
    // Input can't be read again.
    if (interactive || !TswarmError.from(error).retryable) throw error;
    for (;;) {
      const result = await retried(cli, reconnect);
      if (result !== "lost") return result;
      await cli.sleep(RECONNECT_MS);
    }
  } finally {
    attached.abort();
  }
};

const transferOf = (task: Task): string => (task.status?.transfer && progressOf(task)) ?? "";

/** Prints why a container has not started yet, and again whenever the reason changes. */
const reportWaiting = async (
  cli: Cli,
  id: string,
  signal: AbortSignal,
  reasonOf: (task: Task) => string,
): Promise<void> => {
  await cli.sleep(PATIENCE_MS, signal);
  if (signal.aborted) return;
  let reported = "";
  const isOver = (task: Task): boolean => {
    const waiting = reasonOf(task);
    if (waiting !== "" && waiting !== reported) writeLine(cli.err, `waiting: ${waiting}`);
    reported = waiting;
    return hasEnded(task);
  };
  await untilTask(cli, id, signal, isOver).catch(() => {});
};

/** Whether a task has ended without executing its command. */
const hasNotRun = (task: Task): boolean => hasEnded(task) && containerState(task) !== "exited";

const exitCode = (cli: Cli, task: Task): number => {
  const { name, status } = task;
  if (containerState(task) === "exited") return status!.exitCode;
  writeLine(cli.err, `tsctl: ${name} did not run: ${status?.error || status?.message || "it was removed"}`);
  // The agent reports 127 if the command was not found, and 126 if it can't be executed.
  return status?.exitCode || NOT_STARTED;
};
