// Runs a program with mutated source in a process of its own.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import type { Edit } from "#test-cluster/simulators/kit/mutation.ts";

const ROOT = join(import.meta.dirname, "../../..");
const PRELOAD = join(import.meta.dirname, "preload.ts");
/** Several times the cost of a mutant that survives all its seeds. */
const CPU_SECONDS = 1_200;

export type Ended = { readonly code: number; readonly stdout: string; readonly stderr: string };

/**
 * Runs Node with `args` in the project's root. Rejects if a signal ends the process. The limit on CPU time is for loops
 * that never return to the simulator, whose steps can't be counted. Reaching it is an error, never a verdict.
 */
export const runMutated = async (
  edits: readonly Edit[],
  args: readonly string[],
  cpuSeconds: number = CPU_SECONDS,
): Promise<Ended> => {
  const limited = `ulimit -c 0 && ulimit -S -t ${cpuSeconds} && exec "$@"`;
  // With REWRITE=1, golden tests would save the mutant's output as the expected one.
  const env = { ...process.env, MUTATION_EDITS: JSON.stringify(edits), REWRITE: undefined };
  const child = spawn("sh", ["-c", limited, "sh", process.execPath, "--import", PRELOAD, ...args], {
    cwd: ROOT,
    env,
    stdio: ["ignore", "pipe", "pipe"],
  });
  const [stdout, stderr, [code, signal]] = await Promise.all([
    text(child.stdout),
    text(child.stderr),
    once(child, "close"),
  ]);
  if (signal === "SIGXCPU") throw new Error(`no verdict after ${cpuSeconds} s of CPU time`);
  if (signal !== null) throw new Error(`the process was ended by ${signal}\n${stderr}`);
  return { code, stdout, stderr };
};
