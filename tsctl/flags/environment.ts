import { type Issue, throwIfInvalid } from "#base/errors.ts";
import { splitPair } from "#specs/quantities.ts";
import type { Cli } from "#tsctl/cli.ts";

/** The variables that `--env` adds for one command in a container. */
export const environment = (written: readonly string[], cli: Cli): Record<string, string> => {
  const issues: Issue[] = [];
  const env: Record<string, string> = {};
  for (const item of written) {
    const [name, value] = splitPair(item);
    if (name === "")
      issues.push({ field: "--env", reason: `"${item}" has no name`, remedy: "Write it like NAME=value" });
    else if (item.includes("=")) env[name] = value;
    // NAME alone passes on the user's value. If the variable is not set here, the container's value stays, as for
    // `run`.
    else if (Object.hasOwn(cli.env, name)) env[name] = cli.env[name] ?? "";
  }
  throwIfInvalid("The command", issues);
  return env;
};
