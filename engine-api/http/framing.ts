// The format in which Docker sends the output of containers without a terminal: each piece has a header with the number of
// the stream and the length. See "Stream format" in the specification of ContainerAttach.

export const RAW_STREAM = "application/vnd.docker.raw-stream";
const MULTIPLEXED_STREAM = "application/vnd.docker.multiplexed-stream";

/** Clients up to version 1.41 know from the container whether its output is framed. */
export const streamType = (version: number, isRaw: boolean): string =>
  isRaw || version < 42 ? RAW_STREAM : MULTIPLEXED_STREAM;

const HEADER_BYTES = 8;

const frameOf = (stream: number, data: Uint8Array): Buffer => {
  const bytes = Buffer.allocUnsafe(HEADER_BYTES + data.length);
  bytes.writeUInt32LE(stream, 0);
  bytes.writeUInt32BE(data.length, 4);
  bytes.set(data, HEADER_BYTES);
  return bytes;
};

/** Returns the frame for `data`: stdout is stream 1, stderr is stream 2. */
export const frame = (data: Uint8Array, isStderr: boolean): Buffer => frameOf(isStderr ? 2 : 1, data);

/** Docker's client prints this text as an error, and exits with 1. */
export const errorFrame = (text: string): Buffer => frameOf(3, Buffer.from(text));
