// For tests: makes this process fail to open files with EMFILE.
import { cFunction } from "#base/linux/glibc.ts";

const RLIMIT_NOFILE = 7;
const prlimit = cFunction("int prlimit(int pid, int resource, const void *wanted, void *former)");

/** Makes every attempt to open a file fail until the returned function is called. Open files stay open. */
export const forbidFiles = (): (() => void) => {
  const former = new BigUint64Array(2);
  prlimit(0, RLIMIT_NOFILE, null, former);
  // Keep the hard limit, so that the soft limit can be raised again.
  prlimit(0, RLIMIT_NOFILE, BigUint64Array.of(0n, former[1]!), null);
  return () => void prlimit(0, RLIMIT_NOFILE, former, null);
};
