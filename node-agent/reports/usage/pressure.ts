// Decides when a resource of the node is overloaded. Pure.
import { reservedMemory } from "#node-agent/containers/runtime/reserve.ts";
import type { PressureResource } from "#proto/model/pressure.ts";

export type HostReading = {
  /** Monotonic, in ms. */
  readonly at: number;
  /** For how long some process has waited for each, in total (Documentation/accounting/psi.rst). */
  readonly stalledUs: Readonly<Record<"cpu" | "memory" | "io", number>>;
  readonly busyUs: number;
  readonly cpus: number;
  /** By device. */
  readonly diskBusyMs: ReadonlyMap<string, number>;
  readonly availableBytes: number;
  readonly totalBytes: number;
  /** What each container has written to its log so far, by task id. */
  readonly loggedBytes: ReadonlyMap<string, number>;
  /** How full the table of conntrack is, from 0 to 1. */
  readonly connections: number;
};

const CPU_STALLS = 0.8;
const CPU_BUSY = 0.9;
const MEMORY_STALLS = 0.1;
const DISK_STALLS = 0.5;
/** At this rate, a log with the default limit reaches back a few seconds. */
const LOG_BYTES_PER_MS = 5_000;
const CONNECTIONS = 0.9;

/** By how much a counter has grown. One that began again counts from zero. */
export const growth = (former: number | undefined, count: number): number =>
  former !== undefined && count >= former ? count - former : count;

const growths = <K>(before: ReadonlyMap<K, number>, now: ReadonlyMap<K, number>): number[] =>
  Array.from(now, ([key, count]) => growth(before.get(key), count));

/** The resources that were overloaded between two readings. */
export const overloaded = (before: HostReading, now: HostReading): PressureResource[] => {
  const ms = now.at - before.at;
  const stalls = (name: keyof HostReading["stalledUs"]): number =>
    (now.stalledUs[name] - before.stalledUs[name]) / 1_000 / ms;
  const busy = (now.busyUs - before.busyUs) / 1_000 / ms / now.cpus;
  const logged = growths(before.loggedBytes, now.loggedBytes).reduce((sum, bytes) => sum + bytes, 0);
  const diskBusy = Math.max(0, ...growths(before.diskBusyMs, now.diskBusyMs)) / ms;
  // The kernel also counts the waits of a container at its own limit. That is no overload of the node.
  const isOverloaded: Record<PressureResource, boolean> = {
    cpu: stalls("cpu") >= CPU_STALLS && busy >= CPU_BUSY,
    memory: stalls("memory") >= MEMORY_STALLS && now.availableBytes < 2 * reservedMemory(now.totalBytes),
    disk: stalls("io") >= DISK_STALLS && diskBusy >= DISK_STALLS,
    logs: logged / ms >= LOG_BYTES_PER_MS,
    connections: now.connections >= CONNECTIONS,
  };
  return (Object.keys(isOverloaded) as PressureResource[]).filter((resource) => isOverloaded[resource]);
};

/** Shorter pauses of an overload don't end it. */
const PAUSE_MS = 12_000;

/** When an overload was seen first and last. Monotonic, in ms. */
export type Overloads = ReadonlyMap<PressureResource, { readonly firstAt: number; readonly lastAt: number }>;

export const nextOverloads = (before: Overloads, found: readonly PressureResource[], at: number): Overloads => {
  const next = new Map(before.entries().filter(([, { lastAt }]) => at - lastAt < PAUSE_MS));
  for (const resource of found) next.set(resource, { firstAt: before.get(resource)?.firstAt ?? at, lastAt: at });
  return next;
};
