// The AppArmor profile of containers that name none. It is a second barrier behind capabilities, seccomp and the masked
// paths, and forbids nothing that ordinary programs need. Reference: apparmor.d(5).
import { DEFAULT_PROFILE } from "#specs/container/apparmor.ts";

/**
 * The labels of processes with this profile. AppArmor 4 gives crun a profile of its own. With no-new-privileges, crun 1.14 and
 * later can't leave it, and stacks ours on it.
 */
const OWN_LABELS = [DEFAULT_PROFILE, `${DEFAULT_PROFILE}//&*`, `*//&${DEFAULT_PROFILE}`];

/** Patterns for the paths in a folder that don't begin with `prefix`. A denial can't have exceptions. */
const allExcept = (folder: string, prefix: string): string[] =>
  [...prefix].map((character, i) => `${folder}/${prefix.slice(0, i)}[^${character}]**`);

const READ_ONLY = [
  "/proc/*",
  "/proc/{acpi,asound,bus,driver,fs,irq,scsi}/**",
  // The settings of the container's own network and shared memory are left out.
  "/proc/sys/[^kn]*/**",
  ...allExcept("/proc/sys/kernel", "shm"),
  ...allExcept("/sys", "fs/cgroup"),
];

const HIDDEN = [
  "/proc/{kcore,sysrq-trigger}",
  "/sys/{firmware,kernel/security}/**",
  // Counters of energy reveal what other programs compute.
  "/sys/devices/virtual/powercap/**",
];

const RULES = [
  ...["file", "capability", "network", "unix", "umount"],
  "deny mount",
  // 32-bit programs can get these past seccomp (runtime/oci/seccomp.ts).
  ...["deny network alg", "deny network vsock"],
  // The other side's profile decides. So the agent, conmon and crun can stop a container, whichever profile they have.
  ...["signal (receive)", "ptrace (readby, tracedby)"],
  "signal (send) set=(exists)",
  ...OWN_LABELS.flatMap((label) => [`signal (send) peer="${label}"`, `ptrace (read, trace) peer="${label}"`]),
  ...READ_ONLY.map((path) => `deny ${path} wl`),
  ...HIDDEN.map((path) => `deny ${path} rwlkx`),
];

/** Fixes the meaning of the rules, whichever features the kernel has. Without it, rules for sockets are not enforced. */
export const ABI = "abi/3.0";

/** @param hasAbi whether the parser has the file `ABI`. AppArmor 2 does not */
export const defaultProfile = (hasAbi: boolean): string =>
  [
    ...(hasAbi ? [`abi <${ABI}>,`] : []),
    `profile ${DEFAULT_PROFILE} flags=(attach_disconnected, mediate_deleted) {`,
    ...RULES.map((rule) => `  ${rule},`),
    "}\n",
  ].join("\n");
