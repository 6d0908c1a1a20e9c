// Reads the kernel parameters that the administrator has configured, see sysctl.d(5).
import { globSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";

export type ConfiguredSysctl = {
  readonly value: string;
  /** When its file was last changed, in ms since the epoch. */
  readonly changedAt: number;
};

const ASSIGNMENT = /^[ \t]*-?([\w./]+)[ \t]*=[ \t]*(\S+)/gm;

const settingsIn = (path: string): [string, ConfiguredSysctl][] => {
  try {
    const changedAt = statSync(path).mtimeMs;
    const assignments = [...readFileSync(path, "utf8").matchAll(ASSIGNMENT)];
    return assignments.map(([, key, value]) => [key!.replaceAll(".", "/"), { value: value!, changedAt }]);
  } catch {
    // sysctl skips missing and unreadable files too.
    return [];
  }
};

/** Returns the last setting of each key, such as "net/ipv4/ip_forward". */
export const configuredSysctls = (etcDir: string): ReadonlyMap<string, ConfiguredSysctl> => {
  const files = [...globSync("sysctl.d/*.conf", { cwd: etcDir }).toSorted(), "sysctl.conf"];
  return new Map(files.flatMap((file) => settingsIn(join(etcDir, file))));
};
