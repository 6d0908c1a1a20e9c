// Converts between log lines and the messages that carry them. A message for each line would cost more than reading the log, so
// a caller that asks for it gets `PackedLines`.
import { TswarmError } from "#base/errors.ts";
import type { LogLine, LogsResponse, PackedLines } from "#proto/gen/control.ts";

/** Both limit how long a message blocks the event loop. */
const MAX_LINES = 4_096;
const MESSAGE_BYTES = 256 << 10;

/** The offsets in an entry of the index. */
const ENTRY = { atUs: 0, length: 8, writer: 12, flags: 14, size: 16 } as const;
const STDERR = 1;
const PARTIAL = 2;

const viewOf = ({ buffer, byteOffset, byteLength }: Buffer): DataView => new DataView(buffer, byteOffset, byteLength);

const pack = (lines: readonly LogLine[]): PackedLines => {
  const index = Buffer.alloc(lines.length * ENTRY.size);
  const entries = viewOf(index);
  const writers: PackedLines["writers"] = [];
  const writerOf = new Map<string, number>();
  let at = 0;
  for (const { taskId, nodeId, atUs, stderr, partial, data } of lines) {
    if (!writerOf.has(taskId)) writerOf.set(taskId, writers.push({ taskId, nodeId }) - 1);
    entries.setFloat64(at + ENTRY.atUs, atUs, true);
    entries.setUint32(at + ENTRY.length, data.length, true);
    entries.setUint16(at + ENTRY.writer, writerOf.get(taskId)!, true);
    entries.setUint16(at + ENTRY.flags, (stderr ? STDERR : 0) | (partial ? PARTIAL : 0), true);
    at += ENTRY.size;
  }
  return { writers, index, data: Buffer.concat(lines.map(({ data }) => data)) };
};

const damaged = (): TswarmError => new TswarmError("invalid", "a message with log lines is damaged");

const unpack = ({ writers, index, data }: PackedLines): LogLine[] => {
  if (index.length % ENTRY.size !== 0 || index.length > MAX_LINES * ENTRY.size) throw damaged();
  const entries = viewOf(index);
  const lines: LogLine[] = [];
  for (let at = 0, start = 0; at < index.length; at += ENTRY.size) {
    const atUs = entries.getFloat64(at + ENTRY.atUs, true);
    const end = start + entries.getUint32(at + ENTRY.length, true);
    const writer = writers[entries.getUint16(at + ENTRY.writer, true)];
    const flags = entries.getUint16(at + ENTRY.flags, true);
    if (writer === undefined || end > data.length || !Number.isSafeInteger(atUs) || atUs < 0) throw damaged();
    lines.push({
      taskId: writer.taskId,
      nodeId: writer.nodeId,
      atUs,
      stderr: (flags & STDERR) !== 0,
      data: data.subarray(start, end),
      partial: (flags & PARTIAL) !== 0,
    });
    start = end;
  }
  return lines;
};

/** Splits lines into messages. */
export const logMessages = (lines: readonly LogLine[], isPacked: boolean): LogsResponse[] => {
  const messages: LogsResponse[] = [];
  for (let start = 0, end = 0; start < lines.length; start = end) {
    const last = Math.min(lines.length, start + MAX_LINES);
    for (let bytes = 0; end < last && bytes < MESSAGE_BYTES; end++) bytes += lines[end]!.data.length;
    const some = lines.slice(start, end);
    messages.push(isPacked ? { lines: [], packed: pack(some), warnings: [] } : { lines: some, warnings: [] });
  }
  return messages;
};

/** The lines of a message in either form. Throws `invalid` if it is damaged. */
export const linesOf = ({ lines, packed }: LogsResponse): LogLine[] => (packed === undefined ? lines : unpack(packed));
