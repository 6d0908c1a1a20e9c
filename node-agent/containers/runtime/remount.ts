// Gives running containers the new sockets of a restarted agent. A bind mount refers to a file and not to its name, so
// containers such as Traefik would keep a socket on which nobody listens. `make build` compiles the program from remount.c.
import { realpathSync, statSync } from "node:fs";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { isAlive, type ProcessId } from "#base/linux/pidfd.ts";
import { runProgram } from "#base/linux/program.ts";
import type { OciConfig } from "./oci/bundle.ts";

const LIMIT_MS = 30_000;

/** Only looks at sockets by their names, because other mounts may be on a server that does not answer. */
const isSocketIn = (folder: string, path: string): boolean =>
  path.endsWith(".sock") &&
  statSync(path, { throwIfNoEntry: false })?.isSocket() === true &&
  dirname(realpathSync(path)) === realpathSync(folder);

/** Mounts those of `mounts` again that are sockets in `folder`, if the container has a deleted socket in their place. */
export const remountSockets = async (
  container: ProcessId,
  mounts: OciConfig["mounts"],
  folder: string,
): Promise<void> => {
  const program = fileURLToPath(import.meta.resolve("#node-agent/containers/runtime/remount"));
  for (const { type, source, destination, options } of mounts) {
    if (type !== "bind" || !isSocketIn(folder, source) || !isAlive(container)) continue;
    const command = [program, String(container.pid), source, destination, options.includes("ro") ? "ro" : "rw"];
    await runProgram(`failed to mount ${source} at ${destination}`, command, LIMIT_MS);
  }
};
