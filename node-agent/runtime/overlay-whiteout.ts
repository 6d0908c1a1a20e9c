// System calls for unpacking image layers that node:fs does not have: device nodes, extended attributes, and
// overlayfs's whiteouts and opaque directories (Documentation/filesystems/overlayfs.rst).
import { closeSync, constants, openSync } from "node:fs";
import { getSystemErrorMap } from "node:util";
import koffi from "koffi";
import { type ErrorCode, TswarmError } from "#base/errors.ts";
import { cPath, type RawPath } from "#base/node/file-names.ts";

const libc = koffi.load("libc.so.6");
const mknodCall = libc.func("int mknod(const char *path, unsigned int mode, unsigned long dev)");
const lsetxattrCall = libc.func(
  "int lsetxattr(const char *path, const char *name, const void *value, unsigned long size, int flags)",
);
const lgetxattrCall = libc.func(
  "long lgetxattr(const char *path, const char *name, _Out_ uint8_t *value, unsigned long size)",
);
const syncfsCall = libc.func("int syncfs(int fd)");

/** Marks a path as deleted, although a lower layer has it. A whiteout is a character device 0/0. */
export const makeWhiteout = (path: RawPath): void => makeNode(path, constants.S_IFCHR, 0, 0);

/** Hides what lower layers have in this directory. */
export const markOpaque = (directory: RawPath): void => setXattr(directory, "trusted.overlay.opaque", Buffer.from("y"));

/** mknod(2). `mode` is S_IFCHR, S_IFBLK or S_IFIFO with the permissions, to which the umask applies. */
export const makeNode = (path: RawPath, mode: number, major: number, minor: number): void => {
  if ((mknodCall(cPath(path), mode, deviceNumber(major, minor)) as number) !== 0)
    throw callError("mknod", path, koffi.errno());
};

/** lsetxattr(2), which does not follow symbolic links. */
export const setXattr = (path: RawPath, name: string, value: Uint8Array): void => {
  if ((lsetxattrCall(cPath(path), name, value, value.byteLength, 0) as number) !== 0) {
    throw callError(`setxattr ${name}`, path, koffi.errno());
  }
};

/** File capabilities need 24 bytes, and overlayfs's marks one. */
const MAX_XATTR_BYTES = 256;

/** lgetxattr(2), for short values. Undefined if the file does not have the attribute. */
export const getXattr = (path: RawPath, name: string): Buffer | undefined => {
  const value = Buffer.alloc(MAX_XATTR_BYTES);
  const length = Number(lgetxattrCall(cPath(path), name, value, value.length));
  return length < 0 ? undefined : value.subarray(0, length);
};

/** syncfs(2) of the filesystem with `directory`. Runs on another thread, because it waits for the disk. */
export const syncFilesystem = async (directory: string): Promise<void> => {
  const fd = openSync(directory, constants.O_RDONLY | constants.O_DIRECTORY);
  try {
    const result = await new Promise<number>((resolve, reject) => {
      syncfsCall.async(fd, (error: unknown, value: number) => (error ? reject(error) : resolve(value)));
    });
    // errno is a variable of the other thread and can't be read here.
    if (result !== 0) throw new TswarmError("internal", `syncfs ${directory} failed: the disk reported a write error.`);
  } finally {
    closeSync(fd);
  }
};

/** The kernel's 64-bit dev_t as glibc's makedev packs it (bits/sysmacros.h). */
const deviceNumber = (major: number, minor: number): bigint =>
  ((BigInt(major) & 0xfffff000n) << 32n) |
  ((BigInt(major) & 0xfffn) << 8n) |
  ((BigInt(minor) & 0xffffff00n) << 12n) |
  (BigInt(minor) & 0xffn);

const CODES: Readonly<Record<string, ErrorCode>> = {
  EPERM: "forbidden",
  ENOTSUP: "unsupported",
  EOPNOTSUPP: "unsupported",
};

const callError = (what: string, path: RawPath, errno: number): TswarmError => {
  const [name, text] = getSystemErrorMap().get(-errno) ?? [`errno ${errno}`, "unknown error"];
  return new TswarmError(CODES[name] ?? "internal", `${what} ${path}: ${text} (${name}).`);
};
