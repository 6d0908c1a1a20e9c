import type { LogLine } from "#proto/gen/control.ts";
import type { Cli } from "#tsctl/cli.ts";

const LINE_FEED = Buffer.from("\n");

/**
 * Returns a function that writes log lines unchanged to standard output or standard error. Long lines arrive in several
 * parts, of which only the first gets the prefix. If a line of another task interrupts them, it starts on a new line.
 */
export const createLogWriter = (
  cli: Cli,
): ((lines: readonly LogLine[], prefixOf: (line: LogLine) => Uint8Array) => void) => {
  /** The task whose line is unfinished on standard output (false) or error (true). */
  const unfinished = new Map<boolean, string>();
  return (lines, prefixOf) => {
    let parts: Uint8Array[] = [];
    for (const [i, line] of lines.entries()) {
      const { taskId, stderr, data, partial } = line;
      const before = unfinished.get(stderr);
      if (before !== undefined && before !== taskId) parts.push(LINE_FEED);
      if (before !== taskId) parts.push(prefixOf(line));
      parts.push(data);
      if (partial) unfinished.set(stderr, taskId);
      else {
        if (before !== undefined) unfinished.delete(stderr);
        parts.push(LINE_FEED);
      }
      // Both outputs may lead to one terminal, so their order must stay.
      if (lines[i + 1]?.stderr === stderr) continue;
      (stderr ? cli.err : cli.out).write(Buffer.concat(parts));
      parts = [];
    }
  };
};
