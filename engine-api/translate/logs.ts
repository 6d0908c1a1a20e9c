// Translates the parameters of requests for logs, and the lines.
import { TswarmError } from "#base/errors.ts";
import { microsecondText } from "#base/text/microseconds.ts";
import { HEADER_BYTES, STDERR, STDOUT, writeHeader } from "#engine-api/http/framing.ts";
import { flagOf } from "#engine-api/http/query.ts";
import { timeOf } from "#engine-api/translate/times.ts";
import type { LogLine, LogsRequest } from "#proto/gen/control.ts";

export type LogSelection = Omit<LogsRequest, "ref" | "seen"> & { readonly timestamps: boolean };

export const logSelection = (query: URLSearchParams, now: number): LogSelection => {
  const [stdout, stderr] = [flagOf(query, "stdout"), flagOf(query, "stderr")];
  if (!stdout && !stderr) throw new TswarmError("invalid", "Bad parameters: you must choose at least one stream");
  // Docker shows all lines if this is no number.
  const tail = /^\d+$/.test(query.get("tail") ?? "") ? Number(query.get("tail")) : -1;
  const since = timeOf(query, "since", now);
  const until = timeOf(query, "until", now) || undefined;
  return {
    follow: flagOf(query, "follow"),
    tail,
    since,
    until,
    stdout,
    stderr,
    timestamps: flagOf(query, "timestamps"),
  };
};

/** Go's escaping of values in queries, which Docker's clients undo. */
const escaped = (text: string): string => new URLSearchParams({ "": text }).toString().slice(1);

/** What the parameter `details` puts before each line, such as "owner=ann,tier=web ". */
export const detailsText = (attributes: Readonly<Record<string, string>>): string => {
  const names = Object.keys(attributes).sort();
  return `${names.map((name) => `${escaped(name)}=${escaped(attributes[name]!)}`).join(",")} `;
};

export type LogFormat = {
  readonly timestamps: boolean;
  /** Returns the result of `detailsText`, which must depend only on the line's task. */
  readonly detailsOf: ((line: LogLine) => string) | undefined;
  /** Leave out the frames that say which output a line is from. */
  readonly isRaw: boolean;
};

const LINE_FEED = 0x0a;

/** Returns the lines as the container has written them. Each has a frame of its own, because clients parse them one by one. */
export const logText = (lines: readonly LogLine[], { timestamps, detailsOf, isRaw }: LogFormat): Buffer => {
  const details = new Map<string, string>();
  const prefixes = lines.map((line) => {
    const attributes = detailsOf ? details.getOrInsertComputed(line.taskId, () => detailsOf(line)) : "";
    return timestamps ? `${microsecondText(line.atUs)}000Z ${attributes}` : attributes;
  });
  // The prefixes have only ASCII.
  const lengthOf = ({ data, partial }: LogLine, i: number): number =>
    prefixes[i]!.length + data.length + (partial ? 0 : 1);
  const headerBytes = isRaw ? 0 : HEADER_BYTES;
  const text = Buffer.allocUnsafe(lines.reduce((sum, line, i) => sum + headerBytes + lengthOf(line, i), 0));
  let at = 0;
  for (const [i, line] of lines.entries()) {
    if (!isRaw) writeHeader(text, at, line.stderr ? STDERR : STDOUT, lengthOf(line, i));
    at += headerBytes;
    if (prefixes[i] !== "") at += text.write(prefixes[i]!, at, "latin1");
    text.set(line.data, at);
    at += line.data.length;
    if (!line.partial) text[at++] = LINE_FEED;
  }
  return text;
};
