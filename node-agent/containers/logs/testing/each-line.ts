import type { LogPiece } from "#node-agent/containers/logs/k8s-file.ts";
import { type ReadOptions, readLogs } from "#node-agent/containers/logs/read-logs.ts";

/** Like `readLogs`, one line at a time. */
export async function* eachLine(path: string, options: ReadOptions): AsyncGenerator<LogPiece> {
  for await (const lines of readLogs(path, options)) yield* lines;
}
