import { type Command, Option } from "commander";
import type { StopContainerRequest } from "#proto/gen/control.ts";
import { readFlags } from "#specs/flags/amounts.ts";

export type StopOptions = {
  readonly timeout?: number | undefined;
  readonly time?: number | undefined;
  readonly signal?: string;
};

/** Seconds, as in Docker. -1: without a limit. */
const parseSeconds = (written: string): number | undefined => readFlags((read) => read.integer("--timeout", written));

/** Adds `--timeout` and `--signal`, with which Docker's stop and restart end a container. */
export const stopOptions = (command: Command): Command =>
  command
    .option("-t, --timeout <seconds>", "time between the stop signal and SIGKILL; -1 means unlimited", parseSeconds)
    // Its name before Docker 28.
    .addOption(new Option("--time <seconds>").argParser(parseSeconds).conflicts("timeout").hideHelp())
    .option("-s, --signal <signal>", "stop signal");

/** A day is as good as unlimited, and a number that all timers accept. */
const UNLIMITED_MS = 24 * 3_600_000;

export const stopRequest = ({ timeout, time, signal = "" }: StopOptions): Omit<StopContainerRequest, "ref"> => {
  const seconds = timeout ?? time;
  if (seconds === undefined) return { signal };
  return { signal, graceMs: seconds < 0 ? UNLIMITED_MS : seconds * 1_000 };
};
