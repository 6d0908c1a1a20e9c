// Parses the short syntax of mounts, which the flags -v and --tmpfs and stack files have in common. Reference:
// `docker run --volume`, and `volumes` and `tmpfs` in Compose.

import type { Problem } from "#base/errors.ts";
import { Mount } from "#proto/gen/types.ts";
import { parseSize } from "#specs/quantities.ts";

export const MOUNT_TYPES: readonly string[] = ["volume", "bind", "tmpfs", "image"];

/** Options for SELinux and Docker Desktop, which are ignored. */
const NO_EFFECT = new Set(["z", "Z", "cached", "delegated", "consistent"]);

/** Also the rule for the folders of volumes on a node, so a name can't lead to another folder. */
const VOLUME_NAME = /^[A-Za-z0-9][A-Za-z0-9_.-]{0,254}$/;

export const isVolumeName = (name: string): boolean => VOLUME_NAME.test(name);

const MODES = new Set(["ro", "rw", "nocopy"]);

/** Whether filesystems that are mounted below a bind mount later appear on the other side, see mount_namespaces(7). */
export const PROPAGATIONS: readonly string[] = ["rprivate", "private", "rshared", "shared", "rslave", "slave"];

/** Parses "/srv/data:/data", "data:/data:ro" (a volume) or "/data" (a new volume that is removed with the task). */
export const parseShortMount = (written: string): Mount | Problem => {
  const parts = written.split(":");
  const [source = "", target = "", options = "rw", ...more] = parts.length === 1 ? ["", written] : parts;
  const given = options.split(",").filter((option) => !NO_EFFECT.has(option));
  const modes = given.filter((option) => !PROPAGATIONS.includes(option));
  const propagation = given.find((option) => PROPAGATIONS.includes(option)) ?? "";
  if (!target.startsWith("/") || more.length > 0 || !modes.every((mode) => MODES.has(mode)))
    return {
      reason: `"${written}" is not a mount`,
      remedy: 'Write it like "/srv/data:/data", "volume:/data" or "/srv/data:/data:ro"',
    };
  const mount = { source, target, readOnly: modes.includes("ro"), noCopy: modes.includes("nocopy") };
  // A template may expand to an absolute path or to a name. The managers check the result.
  if (source.startsWith("/")) return Mount.fromPartial({ type: "bind", propagation, ...mount });
  if (source === "" || isVolumeName(source) || source.includes("{{"))
    return Mount.fromPartial({ type: "volume", ...mount });
  return {
    reason: `"${source}" is neither an absolute path nor a name of a volume`,
    remedy: "Use an absolute path on the node, or letters, digits, dots, dashes and underscores",
  };
};

/** Parses the flag -v of `docker run`, which also creates the folder on the node. */
export const parseVolumeFlag = (written: string): Mount | Problem => {
  const mount = parseShortMount(written);
  return "reason" in mount ? mount : { ...mount, createSource: mount.type === "bind" };
};

const TMPFS_OPTION =
  /^((no)?(exec|suid|dev|atime|diratime)|(rel|strict)atime|mode=[0-7]{3,5}|[ug]id=\d+|nr_(inodes|blocks)=\d+[kmg]?)$/;

/** @param options separated by commas, see `Mount.tmpfsOptions` */
export const areTmpfsOptions = (options: string): boolean =>
  options === "" || options.split(",").every((option) => TMPFS_OPTION.test(option));

/** Parses "/run", "/run:size=64m" or "/run:rw,exec,mode=755". */
export const parseTmpfs = (written: string): Mount | Problem => {
  const [target = "", ...given] = written.split(":");
  const options = given.join(":").split(",");
  const size = options.findLast((option) => option.startsWith("size="))?.slice("size=".length);
  const tmpfsOptions = options.filter((option) => !/^(size=.*|ro|rw|)$/.test(option)).join(",");
  if (!areTmpfsOptions(tmpfsOptions))
    return {
      reason: `"${tmpfsOptions}" is not supported`,
      remedy: "Use size=…, mode=…, uid=…, gid=…, ro, rw, exec, suid and dev",
    };
  const tmpfsSizeBytes = size === undefined ? 0 : parseSize(size);
  if (tmpfsSizeBytes === undefined) return { reason: `"${size}" is not a size`, remedy: 'Write it like "64m"' };
  if (!target.startsWith("/"))
    return { reason: `"${written}" has no absolute target`, remedy: 'Specify a path in the container, such as "/run"' };
  return Mount.fromPartial({
    type: "tmpfs",
    target,
    readOnly: options.includes("ro"),
    tmpfsSizeBytes,
    tmpfsOptions,
  });
};
