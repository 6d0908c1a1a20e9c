// Removes folders that a container, a build or an archive has filled. Node's own functions can't: they fail at paths above
// PATH_MAX, and they either block the event loop or keep all entries in memory.
import { runProgram } from "./program.ts";

/** Millions of files on a slow disk take a long time. */
const LIMIT_MS = 3_600_000;

/** Ignores folders that don't exist. Rejects if something stays, such as a filesystem that is mounted inside. */
export const removeFolders = async (...paths: readonly string[]): Promise<void> => {
  if (paths.length === 0) return;
  await runProgram("failed to remove files", ["/bin/rm", "-rf", "--one-file-system", "--", ...paths], LIMIT_MS);
};
