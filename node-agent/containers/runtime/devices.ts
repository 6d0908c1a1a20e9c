// Finds the devices of the host that a container gets.
import { readdirSync, type Stats, statSync } from "node:fs";
import { join } from "node:path";
import { fieldError } from "#base/errors.ts";
import type { Device } from "#proto/gen/types.ts";
import { ALL_PERMISSIONS } from "#specs/container/devices.ts";
import type { GrantedDevice } from "./oci/bundle.ts";

/** Entries of /dev that every container has on its own, or that belong to the host's sessions and other containers. */
const NOT_SHARED = new Set(["console", "fd", "mqueue", "ptmx", "pts", "shm", ".lxc", ".lxd-mounts", ".udev"]);

/** The kernel has 12 bits for the major and 20 bits for the minor number (gnu_dev_major in sysmacros.h). */
export const deviceNumbers = (rdev: number): { readonly major: number; readonly minor: number } => ({
  major: (rdev >>> 8) & 0xfff,
  minor: (rdev & 0xff) | ((rdev >>> 12) & 0xfff00),
});

const deviceOf = (path: string, stats: Stats, permissions: string): GrantedDevice | undefined => {
  if (!stats.isBlockDevice() && !stats.isCharacterDevice()) return undefined;
  const { rdev, mode, uid, gid } = stats;
  const node = {
    path,
    type: stats.isBlockDevice() ? ("b" as const) : ("c" as const),
    ...deviceNumbers(rdev),
    fileMode: mode & 0o7777,
    uid,
    gid,
  };
  return { node, permissions };
};

/** Undefined if the file does not exist, for example because the device was just removed. */
const statsOf = (path: string): Stats | undefined => statSync(path, { throwIfNoEntry: false });

/** All devices below a folder. Symbolic links are skipped: they lead to devices that have another path. */
const devicesBelow = (folder: string, target: string, permissions: string): GrantedDevice[] =>
  readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    const [path, inContainer] = [join(folder, entry.name), join(target, entry.name)];
    if (path === join("/dev", entry.name) && NOT_SHARED.has(entry.name)) return [];
    if (entry.isDirectory()) return devicesBelow(path, inContainer, permissions);
    const stats = entry.isSymbolicLink() ? undefined : statsOf(path);
    return (stats && deviceOf(inContainer, stats, permissions)) ?? [];
  });

const requested = ({ source, target, permissions }: Device): GrantedDevice[] => {
  const stats = statsOf(source);
  if (stats === undefined)
    throw fieldError(
      "not_found",
      "device",
      `${source} does not exist on this node`,
      "Select nodes that have it with a constraint, or connect it",
    );
  if (stats.isDirectory()) return devicesBelow(source, target, permissions);
  const device = deviceOf(target, stats, permissions);
  if (device !== undefined) return [device];
  throw fieldError("invalid", "device", `${source} is not a device on this node`, "Mount files with --mount");
};

/**
 * The devices of a container's spec: devices, and all those in folders such as /dev/snd. Privileged containers get all
 * devices of the host too. Throws TswarmError: not_found, invalid (not a device).
 */
export const grantedDevices = ({ devices, privileged }: { devices: readonly Device[]; privileged: boolean }) => {
  const all = privileged ? devicesBelow("/dev", "/dev", ALL_PERMISSIONS) : [];
  const byPath = new Map([...all, ...devices.flatMap(requested)].map((device) => [device.node.path, device]));
  return [...byPath.values()];
};
