// crun applies "ro" to a bind mount after it has created the mount points in it, but "rro" before, so it can't create them.
// It also refuses "rro" for anything but a folder.
import { realpathSync, statSync } from "node:fs";
import { join } from "node:path";
import { mountPoints } from "#base/linux/mount-table.ts";
import type { OciConfig } from "./oci/bundle.ts";

/** Leaves out "rro" where it only gets in the way: for files, and if crun may have to create a path in a source without submounts. */
export const withNestedMounts = (config: OciConfig): OciConfig => {
  const mounts = config.mounts.map((mount) => {
    if (!mount.options.includes("rro")) return mount;
    const plain = { ...mount, options: mount.options.filter((option) => option !== "rro") };
    if (statSync(mount.source, { throwIfNoEntry: false })?.isDirectory() === false) return plain;
    const inside = join(mount.destination, "/");
    const hasNested =
      config.process.cwd.startsWith(inside) ||
      config.mounts.some((other) => other !== mount && other.destination.startsWith(inside));
    if (!hasNested || mountPoints(join(realpathSync(mount.source), "/")).length > 0) return mount;
    return plain;
  });
  return { ...config, mounts };
};
