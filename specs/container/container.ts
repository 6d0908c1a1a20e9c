import { fieldError } from "#base/errors.ts";
import { parseSignal } from "#base/signal.ts";
import { driverProperties } from "#net/model/drivers.ts";
import type { ContainerSpec } from "#proto/gen/types.ts";
import { coded, isNot } from "#proto/model/reasons.ts";
import { hostnameProblem } from "#specs/container/hostname.ts";
import type { Issues } from "#specs/issues.ts";
import { recursiveProblem } from "./bind-mounts.ts";
import { FIELD_REMEDY, isEtcField } from "./etc-fields.ts";
import { areTmpfsOptions, isVolumeName, MOUNT_TYPES, PROPAGATIONS } from "./mount-text.ts";
import { checkVolumeOptions } from "./volume-options.ts";

/** Reference grammar of the OCI distribution specification: [domain[:port]/]path[:tag][@digest]. */
const COMPONENT = "[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*";
const DOMAIN = "(?:[a-zA-Z0-9](?:[a-zA-Z0-9-]*[a-zA-Z0-9])?(?:\\.[a-zA-Z0-9-]+)*(?::\\d+)?/)?";
const IMAGE = new RegExp(`^${DOMAIN}${COMPONENT}(?:/${COMPONENT})*(?::[\\w][\\w.-]{0,127})?(?:@sha256:[0-9a-f]{64})?$`);
const ENV_NAME = /^[^=\0]+$/;

/** capabilities(7), without the prefix CAP_. */
export const CAPABILITIES: ReadonlySet<string> = new Set(
  `ALL AUDIT_CONTROL AUDIT_READ AUDIT_WRITE BLOCK_SUSPEND BPF CHECKPOINT_RESTORE CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID
  IPC_LOCK IPC_OWNER KILL LEASE LINUX_IMMUTABLE MAC_ADMIN MAC_OVERRIDE MKNOD NET_ADMIN NET_BIND_SERVICE NET_BROADCAST NET_RAW
  PERFMON SETFCAP SETGID SETPCAP SETUID SYSLOG SYS_ADMIN SYS_BOOT SYS_CHROOT SYS_MODULE SYS_NICE SYS_PACCT SYS_PTRACE SYS_RAWIO
  SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG WAKE_ALARM`.split(/\s+/),
);

/** The domain name of a container, which Docker has as a setting of its own. */
export const DOMAIN_SYSCTL = "kernel.domainname";

/**
 * The `kernel.*` sysctls of the IPC and UTS namespaces. Only these can differ between containers. runc and crun accept
 * the same.
 */
const NAMESPACED_SYSCTLS = new Set(
  "domainname msgmax msgmnb msgmni sem shmall shmmax shmmni shm_rmid_forced".split(" ").map((name) => `kernel.${name}`),
);
const SYSCTL = /^[a-z0-9_]+([./][a-zA-Z0-9_-]+)+$/;

/** sysctl(8) accepts slashes instead of dots. */
const dotted = (key: string): string => key.replaceAll("/", ".");
const isNetworkSysctl = (key: string): boolean => dotted(key).startsWith("net.");

export const checkSysctls = (issues: Issues, at: string, sysctls: ContainerSpec["sysctls"]): void => {
  for (const key of Object.keys(sysctls)) {
    const name = dotted(key);
    if (!issues.check(SYSCTL.test(key), at, isNot(key, "a sysctl"), "Write it like net.ipv4.ip_forward")) continue;
    if (name === "kernel.hostname")
      issues.add(at, "kernel.hostname can't be set as a sysctl", "Set the hostname instead");
    else if (name === DOMAIN_SYSCTL)
      issues.check(isEtcField(sysctls[key]!), at, `${JSON.stringify(sysctls[key])} is not a domain name`, FIELD_REMEDY);
    else
      issues.check(
        isNetworkSysctl(key) || name.startsWith("fs.mqueue.") || NAMESPACED_SYSCTLS.has(name),
        at,
        `${name} applies to the whole node and can't be set for a container`,
        "Set it on the nodes with sysctl(8), or use one of net.*, fs.mqueue.*, kernel.msg*, kernel.sem and kernel.shm*",
      );
  }
};

/**
 * Refuses network sysctls for containers with host networking. Throws TswarmError `invalid`.
 * @param drivers the drivers of all networks of the service
 */
export const checkSysctlsOnDrivers = (spec: ContainerSpec | undefined, drivers: readonly string[]): void => {
  const key = Object.keys(spec?.sysctls ?? {}).find(isNetworkSysctl);
  if (key === undefined || !drivers.some((driver) => driverProperties(driver).interfaces === "node")) return;
  throw fieldError(
    "invalid",
    "task.container.sysctls",
    `${key} would change the node, because containers on network host share the node's network`,
    "Use another network, or set it on the nodes with sysctl(8)",
  );
};

export const checkMounts = (issues: Issues, at: string, mounts: ContainerSpec["mounts"]): void => {
  const targets = new Set<string>();
  for (const [i, mount] of mounts.entries()) {
    const path = `${at}[${i}]`;
    issues.check(
      MOUNT_TYPES.includes(mount.type),
      `${path}.type`,
      isNot(mount.type, "supported"),
      "Use volume, bind, tmpfs or image",
    );
    issues.check(
      mount.target.startsWith("/") && mount.target !== "/",
      `${path}.target`,
      `${JSON.stringify(mount.target)} can't be a mount point`,
      "Use an absolute path other than /",
    );
    issues.check(
      !targets.has(mount.target),
      `${path}.target`,
      coded("duplicate_mount", { target: mount.target }),
      "Use each target only once",
    );
    targets.add(mount.target);
    if (mount.type === "bind")
      issues.check(
        mount.source.startsWith("/"),
        `${path}.source`,
        isNot(mount.source, "an absolute path"),
        "Use an absolute path on the node",
      );
    if (mount.type === "volume")
      issues.check(
        mount.source === "" || isVolumeName(mount.source),
        `${path}.source`,
        isNot(mount.source, "a name of a volume"),
        "Use letters, digits, dots, dashes and underscores, or an absolute path",
      );
    if (mount.type === "image") {
      checkImage(issues, `${path}.source`, mount.source);
      issues.check(
        !mount.subpath.split("/").includes(".."),
        `${path}.subpath`,
        `${mount.subpath} may lead out of the image`,
        'Write the path without ".."',
      );
    } else
      issues.check(
        mount.source !== "" || (mount.subpath === "" && Object.keys(mount.driverOpts).length === 0),
        `${path}.source`,
        "a volume with options or a subpath needs a name",
        "Specify a source",
      );
    issues.check(
      mount.propagation === "" || (mount.type === "bind" && PROPAGATIONS.includes(mount.propagation)),
      `${path}.propagation`,
      isNot(mount.propagation, "possible"),
      `Use ${PROPAGATIONS.join(", ")}, and only for bind mounts`,
    );
    issues.check(
      !mount.sameOnAllNodes || (mount.type !== "image" && mount.source !== ""),
      `${path}.sameOnAllNodes`,
      "only bind mounts and named volumes can be the same on all nodes",
      "Leave it out",
    );
    const problem = recursiveProblem(mount);
    if (problem !== undefined) issues.add(`${path}.recursive`, problem.reason, problem.remedy);
    checkVolumeOptions(issues, `${path}.driverOpts`, mount.driverOpts);
    issues.check(
      areTmpfsOptions(mount.tmpfsOptions),
      `${path}.tmpfsOptions`,
      isNot(mount.tmpfsOptions, "possible"),
      "Use mode=…, uid=…, gid=…, exec, suid and dev",
    );
    if (mount.type === "tmpfs")
      issues.check(mount.source === "", `${path}.source`, coded("tmpfs_source", {}), "Leave it out");
  }
};

export const checkImage = (issues: Issues, at: string, image: string): void => {
  if (issues.check(image !== "", at, coded("missing", {}), "Specify an image"))
    issues.check(
      IMAGE.test(image),
      at,
      isNot(image, "an image reference"),
      "Write NAME[:TAG] in lower case, such as localhost/web:1",
    );
};

export const checkEnvironment = (issues: Issues, at: string, env: ContainerSpec["env"]): void => {
  for (const name of Object.keys(env))
    issues.check(ENV_NAME.test(name), at, isNot(name, "a valid variable name"), 'Use a name without "="');
};

export const checkFolder = (issues: Issues, at: string, dir: string): void => {
  const reason = coded("invalid_value", { value: dir }, `${dir} is a relative path`);
  issues.check(dir === "" || dir.startsWith("/"), at, reason, "Use an absolute path");
};

export const checkHostname = (issues: Issues, at: string, hostname: string): void => {
  const problem = hostname === "" ? undefined : hostnameProblem(hostname);
  if (problem !== undefined) issues.add(at, problem.reason, problem.remedy);
};

export const checkSignal = (issues: Issues, at: string, signal: string): void => {
  const exists = signal === "" || parseSignal(signal) !== undefined;
  issues.check(exists, at, isNot(signal, "a signal"), "Use a name such as SIGTERM, or a number");
};

/** The name without the prefix, such as "NET_ADMIN". */
export const plainCapability = (name: string): string => name.toUpperCase().replace(/^CAP_/, "");

export const checkCapabilities = (issues: Issues, at: string, names: readonly string[]): void => {
  for (const name of names) {
    const reason = coded("no_such", { kind: "capability", name }, `there is no capability ${name}`);
    issues.check(CAPABILITIES.has(plainCapability(name)), at, reason, "See capabilities(7) for the names");
  }
};
