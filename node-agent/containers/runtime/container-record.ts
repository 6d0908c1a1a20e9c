// The file record.json in the bundle of a container: what the next agent needs to find its processes.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { attempt } from "#base/attempt.ts";
import type { ProcessId } from "#base/linux/pidfd.ts";
import { readTextIfExists } from "#base/node/files.ts";
import type { LogLimits } from "#specs/container/logging.ts";

export const BOOT_ID = readFileSync("/proc/sys/kernel/random/boot_id", "latin1").trim();

export type ContainerRecord = {
  /** Pids and start times are only valid during the boot in which they were recorded. */
  readonly bootId: string;
  readonly container: ProcessId;
  readonly conmon: ProcessId;
  readonly stopSignal: string;
  readonly logPath: string;
  readonly logLimits?: LogLimits | undefined;
  readonly labels: { readonly [name: string]: string };
  readonly hasStartHooks: boolean;
  readonly hasStopHooks: boolean;
  readonly hasOwnSeccomp: boolean;
  /** TERM is only set because the first process has a terminal. */
  readonly hasDefaultTerm: boolean;
  /** The folder of the node that is the container's /dev/shm. Empty if there is none. */
  readonly memoryPath: string;
  /** Its conmon writes the exit code to the file `exit` in the bundle, instead of the folder for exit codes. */
  readonly hasExitInBundle?: true;
};

export const writeRecord = (bundle: string, record: ContainerRecord): void =>
  writeFileSync(join(bundle, "record.json"), JSON.stringify(record));

/** Returns undefined if there is no record, or if a power loss has damaged it. */
export const readRecord = (bundle: string): ContainerRecord | undefined => {
  const text = readTextIfExists(join(bundle, "record.json"));
  if (text === undefined) return undefined;
  return attempt(() => {
    const record: ContainerRecord = JSON.parse(text);
    return Number.isInteger(record.container.pid) && Number.isInteger(record.conmon.pid) ? record : undefined;
  });
};
