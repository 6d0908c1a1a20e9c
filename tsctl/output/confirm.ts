import type { Cli } from "#tsctl/cli.ts";

/** Standard input may never have a line end. */
const MAX_ANSWER = 1_000;

/**
 * Asks for a confirmation on stderr and reads one line. Unless the answer is "y" or "yes", prints `otherwise`, sets
 * exit code 1 and returns false.
 */
export const confirm = async (cli: Cli, warning: string, otherwise = "nothing was removed"): Promise<boolean> => {
  cli.err.write(`WARNING! ${warning}\nAre you sure you want to continue? [y/N] `);
  const decoder = new TextDecoder();
  let answer = "";
  for await (const bytes of cli.in.bytes()) {
    answer += decoder.decode(bytes, { stream: true });
    if (answer.includes("\n") || answer.length > MAX_ANSWER) break;
  }
  if (/^\s*y(es)?\s*$/i.test(answer.split("\n", 1)[0]!)) return true;
  cli.err.write(`${answer.includes("\n") ? "" : "\n"}${otherwise}\n`);
  cli.exit(1);
  return false;
};
