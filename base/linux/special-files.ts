// Device nodes, extended attributes, and overlayfs's whiteouts and opaque directories (Documentation/filesystems/overlayfs.rst).
import { constants } from "node:fs";
import { cPath, type RawPath } from "#base/node/file-names.ts";
import { call, cFunction } from "./glibc.ts";

const cMknod = cFunction("int mknod(str path, uint mode, ulong dev)");
const cSetXattr = cFunction("int lsetxattr(str path, str name, void *value, ulong size, int flags)");
const cGetXattr = cFunction("long lgetxattr(str path, str name, void *value, ulong size)");

/** Marks a path as deleted, although a lower layer has it. A whiteout is a character device 0/0. */
export const makeWhiteout = (path: RawPath): void => makeNode(path, constants.S_IFCHR, 0, 0);

/** Hides what lower layers have in this directory. */
export const markOpaque = (directory: RawPath): void => setXattr(directory, "trusted.overlay.opaque", Buffer.from("y"));

/** The file types for `makeNode`, by the type of an entry in a tar archive. */
export const NODE_KINDS: Readonly<Record<string, number>> = {
  "character-device": constants.S_IFCHR,
  "block-device": constants.S_IFBLK,
  fifo: constants.S_IFIFO,
};

/** mknod(2). `mode` is S_IFCHR, S_IFBLK or S_IFIFO with the permissions, to which the umask applies. */
export const makeNode = (path: RawPath, mode: number, major: number, minor: number): void => {
  call(`mknod ${path}`, cMknod(cPath(path), mode, deviceNumber(major, minor)));
};

/** lsetxattr(2), which does not follow symbolic links. */
export const setXattr = (path: RawPath, name: string, value: Uint8Array): void => {
  call(`setxattr ${name} ${path}`, cSetXattr(cPath(path), name, value, value.byteLength, 0));
};

/** File capabilities need 24 bytes, and overlayfs's marks one. */
const MAX_XATTR_BYTES = 256;

const cGetXattrOfFd = cFunction("long fgetxattr(int fd, str name, void *value, size_t size)");

/** lgetxattr(2) or fgetxattr(2), for short values. Undefined if the file does not have the attribute. */
export const getXattr = (file: RawPath | number, name: string): Buffer | undefined => {
  const value = Buffer.allocUnsafe(MAX_XATTR_BYTES);
  const length = Number(
    typeof file === "number"
      ? cGetXattrOfFd(file, name, value, value.length)
      : cGetXattr(cPath(file), name, value, value.length),
  );
  return length < 0 ? undefined : value.subarray(0, length);
};

/** The kernel's 64-bit dev_t as glibc's makedev packs it (bits/sysmacros.h). */
const deviceNumber = (major: number, minor: number): bigint =>
  ((BigInt(major) & 0xfffff000n) << 32n) |
  ((BigInt(major) & 0xfffn) << 8n) |
  ((BigInt(minor) & 0xffffff00n) << 12n) |
  (BigInt(minor) & 0xffn);
