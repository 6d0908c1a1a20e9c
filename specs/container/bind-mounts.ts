// What a bind mount does with the filesystems below its source. Reference: `bind-recursive` of `docker run --mount`.
import { fieldError, type Problem } from "#base/errors.ts";
import type { Mount } from "#proto/gen/types.ts";

export const RECURSIVE_MODES: readonly string[] = ["enabled", "disabled", "writable", "readonly"];

/** The value of `Mount.recursive`. The default is absent, so that naming it replaces no task. */
export const recursiveMode = (written: string): string | undefined =>
  written === "" || written === "enabled" ? undefined : written;

export const recursiveProblem = ({ type, recursive, readOnly, propagation }: Mount): Problem | undefined => {
  if (recursive === undefined) return undefined;
  if (type !== "bind" || !RECURSIVE_MODES.includes(recursive))
    return {
      reason: `${JSON.stringify(recursive)} is not possible`,
      remedy: `Use ${RECURSIVE_MODES.join(", ")}, and only for bind mounts`,
    };
  if (!readOnly && ["writable", "readonly"].includes(recursive))
    return { reason: `"${recursive}" needs a read-only mount`, remedy: "Make the mount read-only, or leave it out" };
  if (recursive !== "readonly" || ["", "rprivate"].includes(propagation)) return undefined;
  return {
    reason: `with propagation ${propagation}, filesystems that are mounted later would be writable`,
    remedy: "Use propagation rprivate",
  };
};

const asFolder = (path: string): string => `${path}/`.replace(/\/+/g, "/");

const overlaps = ({ type, source }: Mount, dataDir: string): boolean =>
  type === "bind" && (asFolder(dataDir).startsWith(asFolder(source)) || asFolder(source).startsWith(asFolder(dataDir)));

/**
 * As in Docker, a mount of the agent's data folder follows the node. A private one would keep the root filesystems of other
 * containers mounted after they have ended.
 */
export const withDefaultPropagation = (mount: Mount, dataDir: string): Mount =>
  mount.propagation === "" && mount.recursive !== "readonly" && overlaps(mount, dataDir)
    ? { ...mount, propagation: "rslave" }
    : mount;

/** Throws `invalid` for a mount of the agent's data folder that would not follow the node, unless it must stay read-only. */
export const checkPropagation = (mount: Mount, dataDir: string): void => {
  const { propagation, recursive, source } = mount;
  if (["", "rslave", "rshared"].includes(propagation) || recursive === "readonly" || !overlaps(mount, dataDir)) return;
  const reason = `${source} overlaps the daemon root ${dataDir}, so its propagation can't be ${propagation}`;
  throw fieldError("invalid", "invalid mount config", reason, "Use rslave or rshared");
};
