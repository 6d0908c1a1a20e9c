import { watch } from "node:fs";
import { attempt } from "#base/attempt.ts";

/**
 * Calls `onChange` when a package of WireGuard is installed or removed, because users repeat a refused command right afterwards.
 * If the watch fails, the periodic description finds the change.
 */
export const watchWireGuard = (onChange: () => void): void => {
  const watcher = attempt(() => watch("/usr/bin", { persistent: false }));
  watcher?.on("error", () => watcher.close());
  watcher?.on("change", (_, name) => {
    if (name === "wg" || name === "wireguard-go") onChange();
  });
};
