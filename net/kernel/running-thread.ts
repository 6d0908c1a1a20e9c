import { existsSync, readdirSync } from "node:fs";

const hasNamespaces = (thread: number): boolean => existsSync(`/proc/${thread}/ns/net`);

/**
 * Returns an id under which /proc has the namespaces and sockets of a process. That is its pid, unless its first thread has
 * ended before the others (pthread_exit). Undefined when the process has ended.
 */
export const runningThread = (pid: number): number | undefined => {
  if (hasNamespaces(pid)) return pid;
  try {
    return readdirSync(`/proc/${pid}/task`).map(Number).find(hasNamespaces);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code !== "ENOENT" && code !== "ESRCH") throw error;
    return undefined;
  }
};
