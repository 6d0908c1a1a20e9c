// Runs a hook in a container. Like the container, it does not end with the agent, so a shell on the node waits for its exit
// code. The next agent finds all of it in a folder:
//   process.json   the command, for crun
//   pid            of the process in the container
//   record.json    the shell, and the program that reads the output
//   exit           the exit code, written when the command has ended
//   output         the last part of the output
import { closeSync, mkdirSync, openSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { closeFd } from "#base/linux/descriptors.ts";
import { isAlive, type ProcessId, processId, SIGKILL, signalGroup, watchProcess } from "#base/linux/pidfd.ts";
import { cleanMessage } from "#base/linux/program.ts";
import { PROGRAM_ENV, spawn } from "#base/linux/spawn.ts";
import { readTextIfExists } from "#base/node/files.ts";
import { containerPipe, type ExecTarget, processOf } from "./exec.ts";
import type { ExecSpec, HookRun } from "./runtime.ts";

/** As in health checks. The end of the output usually says why a command has failed. */
const MAX_OUTPUT = 4_096;
/**
 * How long to wait for the output after the command has ended. Programs that it has left in the background may keep the
 * pipe open. `tail` then reads on, because a closed pipe would end them, and the result has no output.
 */
const OUTPUT_LIMIT_MS = 1_000;
/** The delay before another attempt to watch a process. */
const RETRY_MS = 1_000;
/** $0 is the file for the exit code. It is complete as soon as it exists. */
const WAIT_FOR_EXIT = '"$@"; echo $? >"$0.new" && mv "$0.new" "$0"';

type HookRecord = { readonly shell: ProcessId; readonly reader: ProcessId };

const readText = (path: string): string => readTextIfExists(path) ?? "";

const start = (target: ExecTarget, folder: string, spec: ExecSpec): HookRecord => {
  // An agent that ended before it had written the record may have left files.
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { mode: 0o700 });
  const at = (name: string): string => join(folder, name);
  writeFileSync(at("process.json"), JSON.stringify(processOf(target, spec)));
  const command = [...target.crun(at("log")), `--process=${at("process.json")}`, `--pid-file=${at("pid")}`, target.id];
  const output = openSync(at("output"), "w", 0o600);
  const [readEnd, writeEnd] = containerPipe();
  try {
    const reader = spawn(["tail", "-c", `${MAX_OUTPUT}`], [readEnd, output, "null"], PROGRAM_ENV);
    const argv = ["sh", "-c", WAIT_FOR_EXIT, at("exit"), ...command];
    const shell = spawn(argv, ["null", writeEnd, writeEnd], PROGRAM_ENV);
    const record = { shell: processId(shell.pid), reader: processId(reader.pid) };
    writeFileSync(at("record.json"), JSON.stringify(record));
    return record;
  } finally {
    closeSync(output);
    closeFd(readEnd);
    closeFd(writeEnd);
  }
};

const ended = async (process: ProcessId): Promise<void> => {
  for (;;)
    try {
      if (!isAlive(process)) return;
      await new Promise<void>((resolve) => watchProcess(process.pid, resolve));
    } catch {
      // For example EMFILE.
      await sleep(RETRY_MS);
    }
};

/**
 * Runs the command, or continues with the one that an earlier agent process has started in this folder.
 * @param folder must have the same lifetime as the container
 */
export const runHook = (target: ExecTarget, folder: string, spec: ExecSpec): HookRun => {
  const known = readText(join(folder, "record.json"));
  const { shell, reader }: HookRecord = known === "" ? start(target, folder, spec) : JSON.parse(known);
  const wait = async () => {
    await ended(shell);
    await Promise.race([ended(reader), sleep(OUTPUT_LIMIT_MS)]);
    const exit = readText(join(folder, "exit"));
    const output = readText(join(folder, "output")).trim() || cleanMessage(readText(join(folder, "log")));
    return { code: exit === "" ? undefined : Number(exit), output };
  };
  return {
    result: wait(),
    kill() {
      // The pids of an ended hook may belong to other processes now.
      if (!isAlive(shell)) return;
      const pid = Number(readText(join(folder, "pid")));
      if (pid > 0) signalGroup(processId(pid), SIGKILL);
      signalGroup(shell, SIGKILL);
    },
  };
};
