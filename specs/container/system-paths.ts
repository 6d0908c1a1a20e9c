// The parts of /proc and /sys with which a container could read or change its node. They are hidden or read-only.
import type { ContainerSpec } from "#proto/gen/types.ts";
import { showsSystemPaths } from "#proto/model/container.ts";
import type { Issues } from "#specs/issues.ts";

export type ProtectedPaths = { readonly masked: readonly string[]; readonly readOnly: readonly string[] };

/** The same as Docker's. */
export const DEFAULT_PATHS: ProtectedPaths = {
  masked: `/proc/asound /proc/acpi /proc/interrupts /proc/kcore /proc/keys /proc/latency_stats /proc/timer_list
    /proc/timer_stats /proc/sched_debug /proc/scsi /sys/firmware /sys/devices/virtual/powercap`.split(/\s+/),
  readOnly: "/proc/bus /proc/fs /proc/irq /proc/sys /proc/sysrq-trigger".split(" "),
};

/** The paths that are protected in a container. Its own lists replace the defaults, also if it is privileged. */
export const protectedPaths = (container: ContainerSpec): ProtectedPaths => {
  const isOpen = container.privileged || container.securityOpts.some(showsSystemPaths);
  return {
    masked: container.maskedPaths?.paths ?? (isOpen ? [] : DEFAULT_PATHS.masked),
    readOnly: container.readonlyPaths?.paths ?? (isOpen ? [] : DEFAULT_PATHS.readOnly),
  };
};

/** Whether a container's own list leaves out one of the defaults. */
export const lacksDefault = (own: ContainerSpec["maskedPaths"], defaults: readonly string[]): boolean =>
  own !== undefined && !defaults.every((path) => own.paths.includes(path));

/** Validates the container's own lists. @param at the field of the container */
export const checkProtectedPaths = (issues: Issues, at: string, container: ContainerSpec): void => {
  for (const field of ["maskedPaths", "readonlyPaths"] as const)
    for (const path of container[field]?.paths ?? [])
      issues.check(path.startsWith("/"), `${at}.${field}`, `"${path}" is a relative path`, "Use an absolute path");
};
