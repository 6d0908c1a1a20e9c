import { waitSentence } from "#diagnosis/records/budget-waits.ts";
import type { BudgetWait } from "#proto/gen/types.ts";
import type { Cli } from "#tsctl/cli.ts";
import { writeLine } from "#tsctl/output/control-characters.ts";

/** @param subject what is kept running, such as "web.2" or "volume data" */
export type WaitPrinter = (subject: string, wait: BudgetWait | undefined) => void;

/** Says for which replicas a change waits. A wait gets another line only if they change, or if it gains or loses its time limit. */
export const waitPrinter = (cli: Cli): WaitPrinter => {
  const shown = new Map<string, string>();
  return (subject, wait) => {
    if (wait === undefined) return;
    const key = JSON.stringify([wait.change, wait.replicas, wait.since, wait.until === 0]);
    if (shown.get(subject) === key) return;
    shown.set(subject, key);
    writeLine(cli.err, `${subject}: ${waitSentence(wait, cli.now())}. See: tsctl status`);
  };
};
