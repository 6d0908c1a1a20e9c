// Follows the steps of a running process with strace: the system calls with which it changes files or mounts, or starts a program.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";

/** Writes to files are left out. Unpacking has thousands, and the call that follows them is a step. */
const CALLS = "/^(mkdir|rename|symlink|link|rmdir|mount|umount|f(data)?sync|syncfs)";
/** This file is saved on a timer. Its steps would change the numbers of the others from run to run. */
const UNRELATED = "/view.bin";
/** The thread waits so long after each step, so that it can be killed before its next one. */
const PAUSE = "20ms";

/**
 * Calls `onStep` after each step of the threads of a process, with a text such as `mkdir("/a", 0700)`. Resolves when all threads
 * are traced. The returned function ends the tracing.
 */
export const followSteps = async (pid: number, onStep: (step: string) => void): Promise<() => Promise<void>> => {
  const selection = [`--trace=${CALLS}`, "--successful-only", "--signal=none", `--inject=${CALLS}:delay_exit=${PAUSE}`];
  const args = ["--follow-forks", "--detach-on=execve", ...selection, `--attach=${pid}`];
  const strace = spawn("strace", args, { stdio: ["ignore", "ignore", "pipe"] });
  const ended = once(strace, "close");
  const attached = Promise.withResolvers<void>();
  createInterface(strace.stderr).on("line", (line) => {
    if (line.includes(`Process ${pid} attached`)) attached.resolve();
    const step = /\w+\(.*\)(?= += 0)/.exec(line)?.[0];
    if (step !== undefined && !step.includes(UNRELATED)) onStep(step);
    // strace leaves a child when that runs its program.
    if (/Process \d+ detached/.test(line)) onStep("start of a program");
  });
  await Promise.race([attached.promise, ended.then(() => Promise.reject(new Error(`strace can't trace ${pid}`)))]);
  return async () => {
    // With other signals it may wait for ever for the threads of a killed process.
    strace.kill("SIGKILL");
    await ended;
  };
};
