// Connects a hijacked connection of a client to a program in a container. `exec` and `attach` have the same messages.
import type { Duplex } from "node:stream";
import { createLatch } from "#base/latch.ts";
import { messageBytes } from "#base/message-bytes.ts";
import { joinedChunks } from "#base/node/joined-chunks.ts";
import { createQueue } from "#base/queue.ts";
import { sendInput } from "#client/terminal-input.ts";
import { frame } from "#engine-api/http/framing.ts";
import type { ExecInput, ExecOutput, TerminalSize } from "#proto/gen/control.ts";

/** Input that waits for the container. Above it, nothing more is read from the client. */
const MAX_WAITING_BYTES = 1 << 20;

export type Terminal = {
  /** Resolves when the program runs, or the client is attached. Rejects if that fails. */
  readonly started: Promise<void>;
  /**
   * Connects the client. Resolves when the program has ended, or the client has gone or typed the keys to detach. After
   * "detached", the caller must either `leave`, or `drain` the output.
   */
  serve(connection: Duplex): Promise<"ended" | "detached">;
  /** Reads and drops the output until the program has ended. */
  drain(): Promise<void>;
  /** Ends the call. A command ends with it, a container does not. */
  leave(): void;
  resize(size: TerminalSize): void;
};

export type TerminalOptions = {
  readonly first: ExecInput;
  /** Starts the call. */
  readonly open: (inputs: AsyncIterable<ExecInput>, signal: AbortSignal) => AsyncIterable<ExecOutput>;
  readonly stdin: boolean;
  /** Whether to send the output without frames, because a terminal has only one stream. */
  readonly isRaw: boolean;
  /** Undefined: nothing that the client types has a meaning here. */
  readonly detachKeys: Buffer | undefined;
  /** Outputs that the client has not asked for. */
  readonly dropped?: readonly ("stdout" | "stderr")[];
  /** A client that disconnects has detached: the input of the program ends, but the call does not. */
  readonly outlivesClient?: boolean;
  /** Changes a piece of output before it is sent. */
  readonly rewrite?: (output: Uint8Array) => Uint8Array;
  /** Called with the id of a command's process on the node. */
  readonly onPid?: (pid: number) => void;
  readonly onExit?: (code: number) => void;
};

/** Resolves when the client has read what was written, or has gone. Leaves no listeners, because it may be attached for months. */
export const untilDrained = (connection: Duplex): Promise<void> =>
  new Promise((resolve) => {
    if (connection.destroyed) return resolve();
    const done = (): void => {
      connection.off("drain", done).off("close", done);
      resolve();
    };
    connection.on("drain", done).on("close", done);
  });

export const openTerminal = (options: TerminalOptions): Terminal => {
  const { first, open, stdin, isRaw, detachKeys, dropped = [], outlivesClient = false, onExit } = options;
  const inputs = createQueue<ExecInput>(messageBytes);
  const gone = new AbortController();
  const leave = (): void => gone.abort();
  inputs.push(first);
  const outputs = open(inputs, gone.signal)[Symbol.asyncIterator]();
  let isOver = false;

  /** Returns the next piece of output, or undefined at the end. */
  const next = async (): Promise<Buffer | undefined> => {
    for (;;) {
      const { done, value } = await outputs.next();
      const output = done ? undefined : value.output;
      if (output === undefined) {
        isOver = true;
        inputs.end();
        return undefined;
      }
      if (output.$case === "exitCode") onExit?.(output.value);
      else if (output.$case === "pid") options.onPid?.(output.value);
      else if (output.$case === "started") return Buffer.alloc(0);
      // The request that has started the container gets the error.
      else if (output.$case === "error" || dropped.includes(output.$case)) continue;
      else {
        const bytes = options.rewrite?.(output.value) ?? output.value;
        return isRaw ? Buffer.from(bytes) : frame(bytes, output.$case === "stderr");
      }
    }
  };

  /** Sends what the client types, until it closes its half of the connection. It may still read the output then. */
  const readClient = async (connection: Duplex, onDetach: () => void): Promise<void> => {
    if (await sendInput(joinedChunks(connection), inputs, detachKeys, MAX_WAITING_BYTES)) onDetach();
  };

  // Output may arrive before anybody reads it.
  const firstPiece = next();
  firstPiece.catch(() => {});
  return {
    started: firstPiece.then(() => {}),
    leave,
    resize: (size) => inputs.push({ input: { $case: "resize", value: size } }),
    async drain() {
      for (let piece = await firstPiece; piece !== undefined; piece = await next());
    },
    async serve(connection) {
      const detached = createLatch();
      const onClose = (): void => {
        if (isOver) return;
        if (outlivesClient) {
          inputs.push({ input: { $case: "stdinClosed", value: true } });
          detached.open();
        } else leave();
      };
      if (connection.destroyed) onClose();
      else connection.once("close", onClose);
      if (stdin) readClient(connection, detached.open).catch(onClose);
      else connection.resume();
      try {
        for (let piece = await detached.untilOpen(firstPiece); piece; piece = await detached.untilOpen(next()))
          if (piece.length > 0 && !connection.write(piece)) await untilDrained(connection);
      } catch (error) {
        if (!gone.signal.aborted) throw error;
      } finally {
        connection.off("close", onClose);
      }
      return detached.isOpen() ? "detached" : "ended";
    },
  };
};
