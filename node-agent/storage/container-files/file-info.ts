import { lstatSync, readlinkSync } from "node:fs";
import { posix } from "node:path";
import { closeFd } from "#base/linux/descriptors.ts";
import { SyscallError } from "#base/linux/errno.ts";
import { openInRoot } from "#base/linux/files.ts";
import type { RawPath } from "#base/node/file-names.ts";
import { FileInfo } from "#proto/gen/control.ts";

/** The path to which the link at `path` finally leads. If something on the way does not exist, what the link itself says. */
const targetOf = (root: number, path: string, link: string): string => {
  using cleanup = new DisposableStack();
  let file: number;
  try {
    file = cleanup.adopt(openInRoot(root, path), closeFd);
  } catch (error) {
    if (error instanceof SyscallError) return posix.resolve("/", posix.dirname(path), link);
    throw error;
  }
  const [top, target] = [root, file].map((fd) => readlinkSync(`/proc/self/fd/${fd}`)) as [string, string];
  return posix.join("/", posix.relative(top, target));
};

/**
 * Describes a file, folder or link.
 * @param root the container's root folder
 * @param place where this process reaches `path`, see places.ts
 * @throws Error and SyscallError with the codes ENOENT and ENOTDIR
 */
export const describeFile = (root: number, path: string, place: RawPath): FileInfo => {
  const stat = lstatSync(place);
  return FileInfo.fromPartial({
    // "PATH/." stands for the contents of a folder.
    name: posix.basename(path) === "." ? "." : posix.basename(posix.join("/", path)) || "/",
    size: stat.size,
    mode: stat.mode,
    modifiedAt: Math.max(0, Math.floor(stat.mtimeMs)),
    linkTarget: stat.isSymbolicLink() ? targetOf(root, posix.join("/", path), readlinkSync(place)) : "",
  });
};
