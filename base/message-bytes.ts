const HEADER = 16;
const NUMBER = 8;

/** Most texts are short names in ASCII. Counting their bytes exactly would take three times as long. */
const textBytes = (text: string): number => (text.length < 32 ? text.length : Buffer.byteLength(text));

/**
 * Estimates the size of a decoded protobuf message in bytes, to limit queues and entries of the log. This is much cheaper than
 * encoding the message.
 */
export const messageBytes = (value: unknown): number => {
  if (typeof value === "string") return textBytes(value);
  if (typeof value !== "object" || value === null) return NUMBER;
  if (value instanceof Uint8Array) return HEADER + value.byteLength;
  let bytes = HEADER;
  if (Array.isArray(value)) for (const item of value) bytes += messageBytes(item);
  // Include the keys: the sender chooses those of a map, and they can be long.
  else
    for (const key of Object.keys(value))
      bytes += textBytes(key) + messageBytes((value as Record<string, unknown>)[key]);
  return bytes;
};
