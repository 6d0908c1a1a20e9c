// What the results of a container's hooks mean for its task.

import type { CodedText } from "#base/coded-text.ts";
import type { CommandResult, Hook } from "#proto/gen/types.ts";
import { taskError } from "#proto/model/task-error.ts";

/** They run one after another. After a failure, the others don't run. */
export type HooksState = "running" | "failed" | "done";

/** @param results those of the hooks that have ended, in order */
export const hooksState = (hooks: readonly Hook[], results: readonly CommandResult[]): HooksState => {
  if (results.some(({ exitCode }) => exitCode !== 0)) return "failed";
  return results.length < hooks.length ? "running" : "done";
};

/**
 * Describes the failure of a hook in one line, for tables. Undefined if none has failed.
 * @param name the key in stack files
 */
export const hookError = (name: string, results: readonly CommandResult[]): CodedText | undefined => {
  const at = results.findIndex(({ exitCode }) => exitCode !== 0);
  if (at < 0) return undefined;
  const { exitCode, output } = results[at]!;
  const code = exitCode < 0 ? "" : ` with exit code ${exitCode}`;
  const shown = output.replace(/\s+/g, " ");
  const { text, info } = taskError("hook_failed", { hook: name, index: at });
  return { text: `${text}${code}${shown === "" ? "" : `: ${shown}`}`, info };
};
