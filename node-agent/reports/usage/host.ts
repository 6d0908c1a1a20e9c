// The resource usage of the host, for `tsctl node stats`.
import { existsSync, readFileSync } from "node:fs";
import { freemem, totalmem } from "node:os";
import type { Counters } from "#node-agent/containers/usage/counters.ts";
import { hostTraffic } from "#node-agent/containers/usage/traffic.ts";

/** /proc/stat counts in hundredths of a second on all architectures that tswarm supports. */
export const US_PER_TICK = 10_000;
/** /proc/diskstats counts sectors of this size, whatever the size of the disk's own sectors is. */
const SECTOR_BYTES = 512;

/** The CPU time that all CPUs have spent working, from /proc/stat. */
export const busyUs = (stat: string): number => {
  const [user = 0, nice = 0, system = 0, , , irq = 0, softirq = 0] = (/^cpu +(.*)$/m.exec(stat)?.[1] ?? "")
    .split(" ")
    .map(Number);
  return (user + nice + system + irq + softirq) * US_PER_TICK;
};

/**
 * What the disks have read and written, from /proc/diskstats.
 * @param isDisk false for partitions, loop devices and others whose data passes through another device in the list
 */
export const diskBytes = (
  diskstats: string,
  isDisk: (name: string) => boolean,
): Pick<Counters, "readBytes" | "writtenBytes"> => {
  const disks = diskstats
    .split("\n")
    .map((line) => line.trim().split(/\s+/))
    .filter(([, , name]) => name !== undefined && isDisk(name));
  const sum = (column: number) => disks.reduce((total, fields) => total + Number(fields[column]) * SECTOR_BYTES, 0);
  return { readBytes: sum(5), writtenBytes: sum(9) };
};

/** For how many ms each device has had requests, from /proc/diskstats. */
export const diskBusyMs = (diskstats: string): Map<string, number> =>
  new Map(
    diskstats
      .match(/.+/g)
      ?.map((line) => line.trim().split(/\s+/))
      .map((fields) => [fields[2]!, Number(fields[12])]),
  );

/** The number of all processes and threads, from /proc/loadavg: "0.20 0.18 0.12 1/80 11206". */
export const threadCount = (loadavg: string): number => Number(/\/(\d+) /.exec(loadavg)?.[1] ?? 0);

/** Reads the counters of the host. */
export const readHost = (): Omit<Counters, "at"> => {
  const memoryLimitBytes = totalmem();
  return {
    cpuUsageUs: busyUs(readFileSync("/proc/stat", "latin1")),
    memoryBytes: memoryLimitBytes - freemem(),
    memoryLimitBytes,
    ...hostTraffic(),
    ...diskBytes(readFileSync("/proc/diskstats", "latin1"), (name) => existsSync(`/sys/block/${name}/device`)),
    pids: threadCount(readFileSync("/proc/loadavg", "latin1")),
  };
};
