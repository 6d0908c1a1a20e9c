export { closeFd, openPairs, pipe } from "./descriptors.ts";
export { SyscallError } from "./errno.ts";
export { exchangePaths, openInRoot } from "./files.ts";
