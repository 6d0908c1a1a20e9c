// Connects clients to the first process of a container through conmon's socket. conmon sends its output in packets that
// begin with a byte for the stream, and writes the packets that it gets to the process (conmon 2.1, conn_sock.c). Node.js
// has no sockets that preserve packets, so this file waits for them with poll handles.
import { once } from "node:events";
import { join } from "node:path";
import { PassThrough, Writable } from "node:stream";
import { closeFd, duplicateFd } from "#base/linux/descriptors.ts";
import { untilReady } from "#base/linux/poll.ts";
import { connectPackets, endConnection, endOutput, receivePacket, sendPacket } from "#base/linux/unix-sockets.ts";
import { resizeTerminal } from "./conmon.ts";
import type { AttachHandle } from "./runtime.ts";

/** conmon reads at most so much at a time, and the rest of a packet would be lost. */
const LARGEST_INPUT = 32 << 10;
/** Larger than the output that conmon sends at once: 8 KiB, and the byte for the stream. */
const LARGEST_OUTPUT = 32 << 10;
const STDERR = 3;

/** Copies the output until conmon ends the connection. While a client reads too slowly, conmon reads nothing either. */
const copyOutput = async (socket: number, stdout: PassThrough, stderr: PassThrough): Promise<void> => {
  const buffer = Buffer.alloc(LARGEST_OUTPUT);
  for (;;) {
    const packet = receivePacket(socket, buffer);
    if (packet === undefined) await untilReady(socket, "readable");
    else if (packet.length === 0) return;
    else {
      const stream = packet[0] === STDERR ? stderr : stdout;
      if (!stream.write(Buffer.from(packet.subarray(1)))) await once(stream, "drain");
    }
  }
};

/** Resolves when conmon has taken all data. */
const sendConnection = async (socket: number, data: Uint8Array): Promise<void> => {
  for (let rest = data; rest.length > 0;) {
    const piece = rest.subarray(0, LARGEST_INPUT);
    if (sendPacket(socket, piece)) rest = rest.subarray(piece.length);
    else await untilReady(socket, "writable");
  }
};

/** @param bundle the folder of the container, in which conmon has created the socket */
export const attachToConmon = (bundle: string): AttachHandle => {
  const output = connectPackets(join(bundle, "attach"));
  const input = duplicateFd(output);
  const [stdout, stderr] = [new PassThrough(), new PassThrough()];
  let sending = Promise.resolve();
  let hasEnded = false;
  const stdin = new Writable({
    write(data: Uint8Array, _, done) {
      // An error means that the process has ended, or has closed its input.
      if (!hasEnded) sending = sendConnection(input, data).catch(() => {});
      void sending.then(() => done());
    },
    final(done) {
      if (!hasEnded) endOutput(input);
      done();
    },
  });
  void copyOutput(output, stdout, stderr)
    // The connection was lost, because conmon was killed.
    .catch(() => {})
    .finally(async () => {
      hasEnded = true;
      stdout.end();
      stderr.end();
      closeFd(output);
      await sending;
      closeFd(input);
    });
  return {
    stdin,
    stdout,
    stderr,
    resize: (size) => void resizeTerminal(bundle, size).catch(() => {}),
    detach() {
      if (hasEnded) return;
      endConnection(output);
      // Continue if the client had stopped reading.
      for (const stream of [stdout, stderr]) stream.resume();
    },
  };
};
