// Shared by commands that wait for an operation. Ctrl-C and --timeout end the wait, but not the operation.
import type { Command } from "commander";
import { readFlags } from "#specs/flags/amounts.ts";
import type { Cli } from "#tsctl/cli.ts";

/** The exit code of timeout(1). */
const TIMED_OUT = 124;
const INTERRUPTED = 130;

const parseTimeout = (written: string): number | undefined => readFlags((read) => read.duration("--timeout", written));

export type TimeoutOption = { readonly timeout?: number | undefined };

/** Adds `--timeout`; its value is in ms. */
export const timeoutOption = (command: Command): Command =>
  command.option(
    "--timeout <duration>",
    `stop waiting after this time, with exit code ${TIMED_OUT}; the operation continues`,
    parseTimeout,
  );

export type EarlyEnd = "timeout" | "interrupt";

export type Waiting = {
  /** Aborted when the wait ends, for any reason. */
  readonly signal: AbortSignal;
  /** Ends the wait after the operation has completed. */
  stop(): void;
  /**
   * If Ctrl-C or the timeout ended the wait: prints what was waited for (`what`) and a command that shows it
   * (`watchWith`), and sets the exit code.
   * @return why the wait ended early. Undefined if it did not
   */
  reportEarlyEnd(what: string, watchWith: string): EarlyEnd | undefined;
};

export const startWaiting = (cli: Cli, { timeout }: TimeoutOption): Waiting => {
  const over = new AbortController();
  let early: { readonly text: string; readonly code: number } | undefined;
  const end = (text: string, code: number): void => {
    if (over.signal.aborted) return;
    early = { text, code };
    over.abort();
  };
  const interrupt = cli.interrupt();
  const interrupted = (): void => end("\nStopped waiting", INTERRUPTED);
  if (interrupt.aborted) interrupted();
  interrupt.addEventListener("abort", interrupted, { once: true });
  if (timeout !== undefined) void cli.sleep(timeout, over.signal).then(() => end("Timed out waiting", TIMED_OUT));
  return {
    signal: over.signal,
    stop: () => over.abort(),
    reportEarlyEnd(what, watchWith) {
      if (early === undefined) return undefined;
      cli.err.write(
        `${early.text} for ${what}. The operation continues in the background. Watch it with: ${watchWith}\n`,
      );
      cli.exit(early.code);
      return early.code === TIMED_OUT ? "timeout" : "interrupt";
    },
  };
};
