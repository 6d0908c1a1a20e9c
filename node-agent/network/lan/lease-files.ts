// The DHCP leases of a task on disk, so that the next process of the agent renews them. They are in the directory for
// runtime files: like the containers, they don't survive a restart of the host.
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { attempt } from "#base/attempt.ts";
import type { Clock } from "#base/clock.ts";
import { readReplacedFile, removeReplacedFile, replaceFile } from "#base/node/replaced-file.ts";
import type { Lease } from "#net/dhcp/lease.ts";

/** What is known of an attachment with addresses of the LAN. */
export type LeaseRecord = {
  readonly lease: Lease | undefined;
  /** The lease of an IPv6 address. */
  readonly lease6: Lease | undefined;
  /** The IPv6 address, or "". */
  readonly ipv6: string;
  /** Addresses that the attachment had before, and must not use any more. */
  readonly lost: readonly string[];
};

/** By network id. */
export type LeaseRecords = Readonly<Record<string, LeaseRecord>>;

const later = (lease: Lease | undefined, byMs: number): Lease | undefined =>
  lease && {
    ...lease,
    renewMs: lease.renewMs + byMs,
    rebindMs: lease.rebindMs + byMs,
    endMs: lease.endMs + byMs,
  };

/** Moves the times of all leases. A process's monotonic clock means nothing to the next one. */
const shifted = (records: LeaseRecords, byMs: number): LeaseRecords =>
  Object.fromEntries(
    Object.entries(records).map(([networkId, record]) => [
      networkId,
      { ...record, lease: later(record.lease, byMs), lease6: later(record.lease6, byMs) },
    ]),
  );

export const createLeaseFiles = (dir: string, clock: Clock) => {
  const path = (taskId: string): string => join(dir, `${taskId}.json`);
  return {
    save(taskId: string, records: LeaseRecords): void {
      mkdirSync(dir, { recursive: true, mode: 0o700 });
      const text = JSON.stringify(shifted(records, clock.now() - clock.monotonic()));
      replaceFile(path(taskId), new TextEncoder().encode(text));
    },
    /** Empty if there is no file, or a damaged one. The server then gives the same address again. */
    load(taskId: string): LeaseRecords {
      const bytes = readReplacedFile(path(taskId));
      if (bytes === undefined) return {};
      return attempt(() => shifted(JSON.parse(bytes.toString()), clock.monotonic() - clock.now())) ?? {};
    },
    remove: (taskId: string): void => removeReplacedFile(path(taskId)),
  };
};
