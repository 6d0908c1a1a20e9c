import { cFunction, check } from "./glibc.ts";

const cPrctl = cFunction("int prctl(int option, ulong a, ulong b, ulong c, ulong d)");

/**
 * Keeps the kernel from writing core dumps of this process, which may know secret keys. Programs that it starts
 * are not affected (PR_SET_DUMPABLE in prctl(2)).
 */
export const forbidCoreDumps = (): void => {
  const PR_SET_DUMPABLE = 4;
  check("prctl", cPrctl(PR_SET_DUMPABLE, 0, 0, 0, 0));
};
