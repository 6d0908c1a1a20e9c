import { BinaryWriter } from "@bufbuild/protobuf/wire";
import { noteTraffic } from "#base/node/buffer-garbage.ts";

/** A larger buffer is given back after its message. */
const MAX_KEPT_BYTES = 512 << 10;

/**
 * Used for all messages, except while a message is being written. A new writer would allocate a buffer for each, and small
 * messages spend half their time on it.
 */
let idle: BinaryWriter | undefined;

/** Returns the bytes that `write` writes. It must return the writer, or its own result. */
export const encodeWith = (write: (writer: BinaryWriter) => { finish(): Uint8Array }): Buffer => {
  const writer = idle ?? new BinaryWriter();
  // If `write` throws, the writer contains a part of the message and can't be used again.
  idle = undefined;
  const { buffer, byteOffset, byteLength } = write(writer).finish();
  noteTraffic(byteLength);
  if (byteLength <= MAX_KEPT_BYTES) idle = writer;
  return Buffer.from(buffer, byteOffset, byteLength);
};

/** Encodes a protobuf message. Throws like `encode` of the generated code, for example for a number out of range. */
export const encodeMessage = <T>(
  type: { encode(message: T, writer?: BinaryWriter): { finish(): Uint8Array } },
  message: T,
): Buffer => encodeWith((writer) => type.encode(message, writer));
