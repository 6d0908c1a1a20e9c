import { TswarmError } from "#base/errors.ts";
import { collectGarbage } from "#base/node/start-garbage.ts";

/** Commands call this function as `cli.runAsRoot`. */
export const runAsRoot = (argv: readonly string[]): number => {
  const [program, ...args] = process.getuid?.() === 0 ? argv : ["sudo", ...argv];
  // Making a package leaves hundreds of MiB of garbage, which a small host needs for the installation.
  collectGarbage();
  // Ctrl-C ends the program. This process then ends normally, and removes its temporary files.
  process.once("SIGINT", () => {});
  const { status, error } = process
    .getBuiltinModule("node:child_process")
    .spawnSync(program!, args, { stdio: "inherit" });
  if (error)
    throw new TswarmError("unavailable", `failed to start ${program}. Run this command as root`, { cause: error });
  return status ?? 1;
};
