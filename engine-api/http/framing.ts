// The format in which Docker sends the output of containers without a terminal: each piece has a header with the number of
// the stream and the length. See "Stream format" in the specification of ContainerAttach.

export const RAW_STREAM = "application/vnd.docker.raw-stream";
const MULTIPLEXED_STREAM = "application/vnd.docker.multiplexed-stream";

/** Clients up to version 1.41 know from the container whether its output is framed. */
export const streamType = (version: number, isRaw: boolean): string =>
  isRaw || version < 42 ? RAW_STREAM : MULTIPLEXED_STREAM;

export const HEADER_BYTES = 8;
export const STDOUT = 1;
export const STDERR = 2;
const ERROR = 3;

export const writeHeader = (target: Buffer, at: number, stream: number, length: number): void => {
  target.writeUInt32LE(stream, at);
  target.writeUInt32BE(length, at + 4);
};

const frameOf = (stream: number, data: Uint8Array): Buffer => {
  const bytes = Buffer.allocUnsafe(HEADER_BYTES + data.length);
  writeHeader(bytes, 0, stream, data.length);
  bytes.set(data, HEADER_BYTES);
  return bytes;
};

export const frame = (data: Uint8Array, isStderr: boolean): Buffer => frameOf(isStderr ? STDERR : STDOUT, data);

/** Docker's client prints this text as an error, and exits with 1. */
export const errorFrame = (text: string): Buffer => frameOf(ERROR, Buffer.from(text));
