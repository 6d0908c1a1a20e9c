// Connects the user's terminal, or pipes, with a program in a container. Bytes are passed on unchanged.

import { TswarmError } from "#base/errors.ts";
import { messageBytes } from "#base/message-bytes.ts";
import { createQueue } from "#base/queue.ts";
import { sendInput } from "#client/terminal-input.ts";
import type { ExecInput, ExecOutput } from "#proto/gen/control.ts";
import { parseDetachKeys } from "#specs/container/detach-keys.ts";
import type { Cli } from "#tsctl/cli.ts";
import { writeLine } from "#tsctl/output/control-characters.ts";
import { requireWholeOutput } from "#tsctl/output/cut-off.ts";

/** Reading standard input pauses while more than this waits to be sent. */
const MAX_WAITING_BYTES = 512 << 10;

/** The exit code after Ctrl-C, as in Docker. */
const INTERRUPTED = 130;

/** The connection is closed if the node has not let the client go by then. */
const DETACH_LIMIT_MS = 5_000;

export type Program = {
  /** The first message of the call. */
  readonly first: ExecInput["input"];
  readonly call: (inputs: AsyncIterable<ExecInput>, options: { signal: AbortSignal }) => AsyncIterable<ExecOutput>;
  readonly tty: boolean;
  /** Connects standard input. */
  readonly interactive: boolean;
  /** The keys that end the connection, but not the program. Only on a terminal. */
  readonly detachKeys?: string | undefined;
  /** Leave the program at the end of the input. */
  readonly isOnlyInput?: boolean;
  /** Called for Ctrl-C and SIGTERM. "leave": they only end the connection. Default: they are forwarded to the program. */
  readonly onInterrupt?: (() => void) | "leave" | undefined;
  /** Called when the program runs, or the client is attached. */
  readonly onStarted?: () => void;
};

/** Throws `invalid` if standard input is not a terminal. */
export const needTerminal = (cli: Cli): void => {
  if (!cli.in.isTTY)
    throw new TswarmError("invalid", "--tty: standard input is not a terminal. To use a pipe, leave out --tty.");
};

/**
 * Resolves with the exit code of the program, or undefined if it continues without the user. Throws `unavailable` if the
 * connection was lost.
 */
export const connectTerminal = async (cli: Cli, program: Program): Promise<number | undefined> => {
  const { first, call, tty, interactive, detachKeys, isOnlyInput = false, onStarted } = program;
  requireWholeOutput();
  const inputs = createQueue<ExecInput>(messageBytes);
  inputs.push({ input: first });
  const undo = [
    tty ? cli.onResize((size) => inputs.push({ input: { $case: "resize", value: size } })) : () => {},
    tty && interactive && cli.in.isTTY ? cli.in.raw() : () => {},
  ];
  const leave = new AbortController();
  const over = new AbortController();
  let isDetached = false;
  const detach = (): void => {
    isDetached = true;
    inputs.push({ input: { $case: "detach", value: true } });
    void cli.sleep(DETACH_LIMIT_MS, over.signal).then(() => leave.abort());
  };
  const forwardInterrupt = () => {
    // If the program does not read its input, a signal queued behind that input would never arrive. Close the call
    // instead: the agent then kills the program of an exec.
    if (inputs.size > 0) leave.abort();
    else inputs.push({ input: { $case: "signal", value: interrupt.reason } });
  };
  // In raw mode Ctrl-C is sent to the container as input.
  const interrupt = cli.interrupt();
  const onInterrupt = program.onInterrupt === "leave" ? () => leave.abort() : (program.onInterrupt ?? forwardInterrupt);
  interrupt.addEventListener("abort", onInterrupt, { once: true });
  if (interactive) {
    const keys = tty && detachKeys !== undefined ? parseDetachKeys(detachKeys) : undefined;
    void sendInput(cli.in.bytes(), inputs, keys, MAX_WAITING_BYTES)
      .then((wantsToLeave) => {
        if (wantsToLeave || isOnlyInput) detach();
      })
      .catch(inputs.end);
  }
  let code: number | undefined;
  try {
    for await (const { output } of call(inputs, { signal: leave.signal })) {
      if (output?.$case === "started") onStarted?.();
      if (output?.$case === "exitCode") code = output.value;
      if (output?.$case === "error") writeLine(cli.err, `tsctl: ${output.value}`);
      if (output?.$case !== "stdout" && output?.$case !== "stderr") continue;
      const target = output.$case === "stdout" ? cli.out : cli.err;
      target.write(output.value);
      await target.drained();
    }
  } catch (error) {
    if (!leave.signal.aborted) throw error;
    code = INTERRUPTED;
  } finally {
    over.abort();
    inputs.end();
    for (const back of undo) back();
    interrupt.removeEventListener("abort", onInterrupt);
  }
  if (isDetached) return undefined;
  if (code === undefined) throw new TswarmError("unavailable", "the connection was closed before the command ended");
  return code;
};
