// mount(2) and umount2(2) in this process's mount namespace. They take 0.2 ms, where the program `mount` takes 7 to 19
// ms. Flags are those of linux/mount.h.
import { TswarmError } from "#base/errors.ts";
import { errnoName } from "./errno.ts";
import { call, lastErrno, libc } from "./glibc.ts";

export const MS_RDONLY = 0x1;
export const MS_NOSUID = 0x2;
export const MS_NODEV = 0x4;
export const MS_NOEXEC = 0x8;
export const MS_REMOUNT = 0x20;
export const MS_NOSYMFOLLOW = 0x100;
export const MS_BIND = 0x1000;
export const MS_REC = 0x4000;
export const MS_PRIVATE = 0x4_0000;

export const MNT_DETACH = 0x2;
export const UMOUNT_NOFOLLOW = 0x8;

/** The kernel copies one page of options and silently truncates the rest (copy_mount_options in fs/namespace.c). */
export const MOUNT_DATA_MAX = 4095;

/**
 * mount(2). Pass "" as type and options for a bind mount, a move or a change of propagation, which ignore them.
 * @throws TswarmError `invalid` when the options exceed a page, otherwise with a code that depends on the errno
 */
export const mount = (source: string, target: string, fstype: string, flags: number, data: string): void => {
  if (Buffer.byteLength(data) > MOUNT_DATA_MAX) {
    throw new TswarmError(
      "invalid",
      `mount ${target}: the options have ${Buffer.byteLength(data)} bytes, the kernel accepts ${MOUNT_DATA_MAX}. Use fewer or shorter paths.`,
    );
  }
  const what = `mount ${fstype || source} at ${target}`;
  const result = libc.mount(source, target, fstype || null, flags, data || null);
  if (result < 0 && errnoName(lastErrno()) === "ENODEV")
    throw new TswarmError("unsupported", `${what}: the kernel has no such filesystem (ENODEV).`);
  call(what, result);
};

/** umount2(2). Throws `invalid` when nothing is mounted at `target`, and `conflict` when the mount is busy. */
export const umount = (target: string, flags = 0): void => {
  call(`unmount ${target}`, libc.umount2(target, flags));
};
