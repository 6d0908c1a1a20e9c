import { TswarmError } from "#base/errors.ts";

/** Commands call this function as `cli.runAsRoot`. */
export const runAsRoot = (argv: readonly string[]): number => {
  const [program, ...args] = process.getuid?.() === 0 ? argv : ["sudo", ...argv];
  const { status, error } = process
    .getBuiltinModule("node:child_process")
    .spawnSync(program!, args, { stdio: "inherit" });
  if (error)
    throw new TswarmError("unavailable", `failed to start ${program}. Run this command as root`, { cause: error });
  return status ?? 1;
};
