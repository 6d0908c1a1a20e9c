import { readFileSync } from "node:fs";
import { cFunction } from "./glibc.ts";

const mlock2 = cFunction<[bigint, bigint, number]>("int mlock2(uintptr_t address, size_t length, uint flags)");
const MLOCK_ONFAULT = 1;
const READ_ONLY_FILE = /^(\w+)-(\w+) r-[-x]p .* \/.*$/gm;

/**
 * Keeps the pages of this program and its libraries in memory, from their first use on. Without swap, a host that is short of memory
 * would drop them, and each step of the process would wait for the disk. The heap is left out, because V8 must be able to give it back.
 * Without CAP_IPC_LOCK, the kernel locks only as much as RLIMIT_MEMLOCK allows.
 */
export const lockCode = (): void => {
  for (const [, from, to] of readFileSync("/proc/self/maps", "latin1").matchAll(READ_ONLY_FILE))
    mlock2(BigInt(`0x${from}`), BigInt(`0x${to}`) - BigInt(`0x${from}`), MLOCK_ONFAULT);
};
