// Copies the output of a program for a client, from a pipe or terminal. A program can leave background processes that
// keep its output open, as the shell command "server &" does. The client must not wait for them.
import type { Socket } from "node:net";
import type { PassThrough } from "node:stream";
import { readableBytes } from "#base/linux/descriptors.ts";

/**
 * How long background processes may still write to the client. In "command > >(tee log)", for example, `tee` ends
 * shortly after the command.
 */
const LATE_OUTPUT_MS = 1_000;

/** The delay between reads of output that nobody needs. A program that always writes would keep the agent busy. */
const PAUSE_MS = 5;

/** Pauses a stream for a moment. Call it for each piece of data that is discarded. */
export const readLater = (stream: NodeJS.ReadableStream): void => {
  stream.pause();
  setTimeout(() => stream.resume(), PAUSE_MS).unref();
};

/**
 * Starts copying, with back pressure. `fd` is the file descriptor of `from`. A read error counts as the end of the
 * output: a terminal without processes reports EIO.
 */
export const copyOutput = (from: Socket, fd: number, to: PassThrough) => {
  let copied = 0;
  const closed = new Promise<void>((resolve) => from.once("close", () => resolve()));
  from.on("error", () => {});
  from.on("data", (data: Buffer) => {
    copied += data.length;
  });
  from.pipe(to, { end: false });

  const copiedUpTo = (end: number): Promise<void> =>
    new Promise((resolve) => {
      const check = () => {
        if (copied >= end) resolve();
      };
      from.on("data", check);
      check();
    });

  return {
    /**
     * Call this when the program has ended. Resolves with the number of bytes when all its output was copied. Later
     * output of background processes is read and discarded, because a closed pipe would end them.
     */
    async finish(): Promise<number> {
      let timer: NodeJS.Timeout | undefined;
      const late = new Promise<void>((resolve) => {
        timer = setTimeout(resolve, LATE_OUTPUT_MS);
      });
      await Promise.race([closed, late]);
      clearTimeout(timer);
      if (from.destroyed) {
        await closed;
        return copied;
      }
      await Promise.race([closed, copiedUpTo(from.bytesRead + readableBytes(fd))]);
      from.unpipe(to);
      from.on("data", () => readLater(from));
      from.resume();
      from.unref();
      return copied;
    },
  };
};
