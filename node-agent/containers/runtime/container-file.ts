// Reads and writes files that a running container can open too. With a lease (F_SETLEASE in fcntl(2)), which needs no capability,
// it can make an ordinary open(2) wait for 45 s. That would stop the whole agent, so these functions throw `conflict` instead.
import { closeSync, constants, fstatSync, openSync, readSync, writeFileSync } from "node:fs";
import { TswarmError } from "#base/errors.ts";

const { O_CREAT, O_NONBLOCK, O_RDONLY, O_TRUNC, O_WRONLY } = constants;

const withFile = <T>(path: string, flags: number, mode: number | undefined, use: (fd: number) => T): T => {
  let fd: number;
  try {
    fd = openSync(path, flags | O_NONBLOCK, mode);
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code !== "EAGAIN") throw cause;
    throw new TswarmError("conflict", "a program of the container has a lease on a file that is needed", { cause });
  }
  try {
    return use(fd);
  } finally {
    closeSync(fd);
  }
};

/** Returns at most `limit` bytes, even if the file grows after the caller has checked its size. */
export const readContainerFile = (path: string, limit: number): Buffer =>
  withFile(path, O_RDONLY, undefined, (fd) => {
    const bytes = Buffer.alloc(Math.min(fstatSync(fd).size, limit));
    return bytes.subarray(0, readSync(fd, bytes));
  });

/** Replaces the content in place, so that bind mounts show it. @param mode of a new file */
export const writeContainerFile = (path: string, content: string | Uint8Array, mode?: number): void =>
  withFile(path, O_WRONLY | O_CREAT | O_TRUNC, mode, (fd) => writeFileSync(fd, content));
