// crun applies "ro" to a bind mount after it has created the mount points in it, but "rro" before, so it can't create them.
import { realpathSync } from "node:fs";
import { join } from "node:path";
import { mountPoints } from "#node-agent/volumes/filesystem.ts";
import type { OciConfig } from "./oci/bundle.ts";

/** Leaves out "rro" where it only gets in the way: other mounts are inside, and the source has no filesystems below it. */
export const withNestedMounts = (config: OciConfig): OciConfig => {
  const mounts = config.mounts.map((mount) => {
    if (!mount.options.includes("rro")) return mount;
    const inside = join(mount.destination, "/");
    const hasNested = config.mounts.some((other) => other !== mount && other.destination.startsWith(inside));
    if (!hasNested || mountPoints(join(realpathSync(mount.source), "/")).length > 0) return mount;
    return { ...mount, options: mount.options.filter((option) => option !== "rro") };
  });
  return { ...config, mounts };
};
