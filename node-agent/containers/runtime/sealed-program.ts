// Copies of programs that nobody can change. A container that may trace processes can open, through /proc, the file of a program
// that has entered it. It must not replace one that the agent runs as root (CVE-2019-5736).
import { accessSync, constants, readFileSync, statSync, writeFileSync } from "node:fs";
import { basename } from "node:path";
import { closeFd, highFd } from "#base/linux/descriptors.ts";
import { sealableFile, sealFile } from "#base/linux/files.ts";

const ELF_MAGIC = "\x7fELF";

/** Returns the path of the copy, which exists until this process ends. */
export const sealProgram = (name: string, bytes: Uint8Array): string => {
  const fd = highFd(sealableFile(name));
  const path = `/proc/${process.pid}/fd/${fd}`;
  try {
    writeFileSync(fd, bytes);
    sealFile(fd);
    // The sysctl vm.memfd_noexec may forbid it.
    accessSync(path, constants.X_OK);
  } catch (error) {
    closeFd(fd);
    throw error;
  }
  return path;
};

/**
 * Returns a function that gives the path of a copy of the program at `path`, and makes a new copy after the program was updated.
 * It gives `path` itself for a script, which may need its own path, and if no copy can be run.
 */
export const followProgram = (path: string, onError: (error: unknown) => void): (() => string) => {
  let copy = { version: "", path };
  return () => {
    const file = statSync(path, { throwIfNoEntry: false });
    const version = `${file?.ino} ${file?.ctimeMs}`;
    if (version === copy.version) return copy.path;
    copy = { version, path };
    try {
      const bytes = readFileSync(path);
      if (bytes.toString("latin1", 0, ELF_MAGIC.length) === ELF_MAGIC) copy.path = sealProgram(basename(path), bytes);
    } catch (error) {
      onError(error);
    }
    return copy.path;
  };
};
