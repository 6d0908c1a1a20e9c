// The capabilities of a container: Docker's default set, modified by cap_add and cap_drop.
import { fieldError } from "#base/errors.ts";
import { DEFAULT_CAPABILITIES } from "#specs/container/capabilities.ts";

/** All capabilities of linux/capability.h. The index is the kernel's number. */
export const ALL_CAPABILITIES: readonly string[] = (
  "CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE NET_BIND_SERVICE NET_BROADCAST " +
  "NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO SYS_CHROOT SYS_PTRACE SYS_PACCT SYS_ADMIN SYS_BOOT SYS_NICE " +
  "SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG WAKE_ALARM " +
  "BLOCK_SUSPEND AUDIT_READ PERFMON BPF CHECKPOINT_RESTORE"
)
  .split(" ")
  .map((name) => `CAP_${name}`);

const DEFAULTS: ReadonlySet<string> = new Set(DEFAULT_CAPABILITIES.map((name) => `CAP_${name}`));

const normalize = (field: string, name: string): string => {
  const upper = name.toUpperCase();
  if (upper === "ALL") return upper;
  const full = upper.startsWith("CAP_") ? upper : `CAP_${upper}`;
  if (!ALL_CAPABILITIES.includes(full))
    throw fieldError(
      "invalid",
      field,
      `"${name}" is not a capability`,
      "Use a name of capabilities(7) such as NET_ADMIN, or ALL",
    );
  return full;
};

/**
 * Returns the container's capabilities in the kernel's order. A name in one list wins over ALL in the other one. A name
 * in both lists is dropped.
 * @param possible the capabilities that the agent can give to containers
 * @param privileged the container has all of them unless `drop` says otherwise
 */
export const containerCapabilities = (
  add: readonly string[],
  drop: readonly string[],
  possible: readonly string[] = ALL_CAPABILITIES,
  privileged = false,
): string[] => {
  const added = new Set(add.map((name) => normalize("cap_add", name)));
  const dropped = new Set(drop.map((name) => normalize("cap_drop", name)));
  let base: ReadonlySet<string> = privileged ? new Set(possible) : DEFAULTS;
  if (dropped.has("ALL")) base = new Set();
  if (added.has("ALL")) base = new Set(possible);
  const missing = [...added].filter((name) => name !== "ALL" && !possible.includes(name));
  if (missing.length > 0) {
    const reason = `this node's agent does not have ${missing.join(", ")} itself`;
    throw fieldError("unsupported", "cap_add", reason, "Run the agent with this capability, or remove it from cap_add");
  }
  return ALL_CAPABILITIES.filter(
    (name) => (base.has(name) || added.has(name)) && !dropped.has(name) && possible.includes(name),
  );
};

/** Returns the names in a hexadecimal mask such as CapBnd in /proc/self/status. */
export const capabilitiesOfMask = (hex: string): string[] => {
  const mask = BigInt(`0x${hex}`);
  return ALL_CAPABILITIES.filter((_, bit) => (mask >> BigInt(bit)) & 1n);
};
