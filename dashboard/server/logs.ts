// The last log lines of a service, for the page of that service.

import { stripVTControlCharacters } from "node:util";
import { connectionTo } from "#client/connection.ts";
import { ELECTION_MS } from "#client/retry.ts";
import { readLogs as readLines } from "#client/streams.ts";
import type { LogRecord } from "#diagnosis/records/records.ts";
import type { Cluster } from "#diagnosis/sources/sources.ts";
import type { LogLine } from "#proto/gen/control.ts";

const MAX_LINES = 200;
/** A longer line is cut off. Its end is replaced by its length. */
const MAX_LENGTH = 4_000;

type Line = { readonly task: string; readonly at: number; text: string; length: number };

/** Joins the pieces of long lines. Their order is that of the log of each task. */
const joined = (pieces: readonly LogLine[]): Line[] => {
  const decoder = new TextDecoder();
  const lines: Line[] = [];
  const open = new Map<string, Line>();
  for (const { taskId, stderr, atUs, data, partial } of pieces) {
    const key = `${taskId}/${stderr}`;
    const line = open.get(key) ?? { task: taskId, at: Math.floor(atUs / 1_000), text: "", length: 0 };
    if (!open.has(key)) lines.push(line);
    if (line.text.length < MAX_LENGTH) line.text += decoder.decode(data.subarray(0, MAX_LENGTH));
    line.length += data.length;
    if (partial) open.set(key, line);
    else open.delete(key);
  }
  return lines;
};

const shorten = (text: string, length: number): string =>
  text.length < length && text.length >= MAX_LENGTH
    ? `${text.slice(0, MAX_LENGTH)}… (${length.toLocaleString("en")} bytes)`
    : text;

/**
 * Reads the last lines of all tasks of a service, oldest first, without the escape sequences of colours.
 * @param tasks number of the service's tasks
 */
export const readLogs = async (
  cluster: Cluster,
  service: string,
  tasks: number,
  signal: AbortSignal,
): Promise<LogRecord[]> => {
  const connection = connectionTo(await cluster.control(), ELECTION_MS);
  const tail = Math.max(1, Math.ceil(MAX_LINES / Math.max(1, tasks)));
  const request = { ref: service, follow: false, tail, since: 0, stdout: true, stderr: true };
  const pieces: LogLine[] = [];
  for await (const { lines } of readLines(connection, request, signal)) pieces.push(...lines);
  return joined(pieces)
    .sort((a, b) => a.at - b.at)
    .slice(-MAX_LINES)
    .map(({ task, at, text, length }) => ({ task, at, text: shorten(text, length) }))
    .map((line) => ({ ...line, text: stripVTControlCharacters(line.text) }));
};
