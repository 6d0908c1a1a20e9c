// Remembers that tswarm has enabled forwarding on the host. The kernel can't tell. Like the setting, the files in the
// run folder outlive the agent and end with a reboot.
import { rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { configuredSysctls } from "#net/exec/configured-sysctls.ts";
import { FORWARDING } from "#net/model/host-state.ts";

const FILES: ReadonlyMap<string, string> = new Map([
  [FORWARDING[4], "enabled-forwarding-ipv4"],
  [FORWARDING[6], "enabled-forwarding-ipv6"],
]);

/**
 * Returns the sysctls that only tswarm wants. An administrator who makes the host a router later, such as for a VPN, changes
 * nothing in the kernel. Only the configuration shows it. An older setting does not count, because something has overridden it.
 */
export const readOwnForwarding = (runDir: string, etcDir = "/etc"): Set<string> => {
  const own = new Set<string>();
  for (const [key, name] of FILES) {
    const enabledAt = statSync(join(runDir, name), { throwIfNoEntry: false })?.mtimeMs;
    if (enabledAt === undefined) continue;
    const configured = configuredSysctls(etcDir).get(key);
    const isTakenOver = configured?.value === "1" && configured.changedAt > enabledAt;
    if (!isTakenOver) own.add(key);
  }
  return own;
};

/** Calls `write`, which sets a sysctl of the host. After a crash in between, forwarding still counts as ours. */
export const recordingForwarding = (runDir: string, key: string, value: string, write: () => void): void => {
  const name = FILES.get(key);
  if (name !== undefined && value === "1") writeFileSync(join(runDir, name), "");
  write();
  if (name !== undefined && value === "0") rmSync(join(runDir, name), { force: true });
};
