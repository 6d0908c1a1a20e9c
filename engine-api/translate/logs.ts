// Translates the parameters of requests for logs, and the lines.
import { TswarmError } from "#base/errors.ts";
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

/** "2026-12-17T15:39:51.792320000Z". JavaScript's dates have only milliseconds. */
const timestamp = (atUs: number): string => {
  const seconds = new Date(Math.floor(atUs / 1e6) * 1_000).toISOString().slice(0, 19);
  return `${seconds}.${String(atUs % 1e6).padStart(6, "0")}000Z`;
};

/** Go's escaping of values in queries, which Docker's clients undo. */
const escaped = (text: string): string => new URLSearchParams({ "": text }).toString().slice(1);

/** What the parameter `details` puts before each line, such as "owner=ann,tier=web ". */
export const detailsText = (attributes: Readonly<Record<string, string>>): string => {
  const names = Object.keys(attributes).sort();
  return `${names.map((name) => `${escaped(name)}=${escaped(attributes[name]!)}`).join(",")} `;
};

/** Returns the line as the container has written it, with its line feed. @param details from `detailsText` */
export const logText = ({ atUs, data, partial }: LogLine, timestamps: boolean, details = ""): Buffer =>
  Buffer.concat([
    Buffer.from(timestamps ? `${timestamp(atUs)} ${details}` : details),
    data,
    Buffer.from(partial ? "" : "\n"),
  ]);
