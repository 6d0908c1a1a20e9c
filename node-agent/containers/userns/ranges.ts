// Chooses the ids of the node that stand for the users and groups of a container. Disks have the ids as the container sees them,
// so a range is only needed while the container exists in the kernel.
import { crc32 } from "node:zlib";
import { fieldError } from "#base/errors.ts";
import { RANGE_SIZE } from "#specs/container/user-namespace.ts";

/** The pool is above what useradd(8) gives to users, and ends with what systemd leaves to containers. */
const POOL_START = 0x4000_0000;
const POOL_END = 0x7000_0000;
export const RANGES = (POOL_END - POOL_START) / RANGE_SIZE;

export type IdRange = { readonly first: number; readonly count: number };

/** The first id of the range that contains an id of the node. 0 if it is not in the pool. */
export const rangeOf = (id: number): number => (id >= POOL_START && id < POOL_END ? id - (id % RANGE_SIZE) : 0);

const rowsOf = (text: string): string[][] => text.split("\n").map((line) => line.split(":"));
const isValid = ({ first, count }: IdRange): boolean => first >= 0 && count > 0;

/** Parses /etc/subuid or /etc/subgid. */
export const delegatedIds = (text: string): IdRange[] =>
  rowsOf(text)
    .map(([, first, count]) => ({ first: Number(first), count: Number(count) }))
    .filter(isValid);

/** Parses /etc/passwd or /etc/group. */
export const accountIds = (text: string): IdRange[] =>
  rowsOf(text)
    .map(([, , id]) => ({ first: Number(id), count: 1 }))
    .filter(isValid);

/**
 * Returns the first id of a free range. The search begins at a place that depends on the task. So a container usually keeps its
 * range when it is restarted, and the next container rarely gets that of the last one.
 */
export const freeRange = (taskId: string, used: ReadonlySet<number>, reserved: readonly IdRange[]): number => {
  const start = crc32(taskId);
  for (let i = 0; i < RANGES; i++) {
    const id = POOL_START + ((start + i) % RANGES) * RANGE_SIZE;
    if (!used.has(id) && !reserved.some(({ first, count }) => first < id + RANGE_SIZE && id < first + count)) return id;
  }
  const reason = `no range of ids is free between ${POOL_START} and ${POOL_END - 1}`;
  throw fieldError("conflict", "userns", reason, "Leave a part of them out of /etc/subuid and /etc/subgid");
};
