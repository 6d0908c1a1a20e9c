// The counters of a single container.
import { statSync } from "node:fs";
import { totalmem } from "node:os";
import type { Clock } from "#base/clock.ts";
import type { Traffic } from "#net/codec/link.ts";
import type { Runtime } from "#node-agent/containers/runtime/runtime.ts";
import type { Counters } from "#node-agent/containers/usage/counters.ts";
import { containerTraffic, threadInterfaces, totalTraffic } from "#node-agent/containers/usage/traffic.ts";

export type CounterSource = { readonly runtime: Pick<Runtime, "stats">; readonly clock: Clock };

const NO_TRAFFIC = { receivedBytes: 0, sentBytes: 0 };

export const isHostNetwork = (netnsPath: string): boolean =>
  statSync(netnsPath).ino === statSync("/proc/self/ns/net").ino;

/** A container's network namespace: the path of its file, or a thread that runs in it. The thread is cheaper to read. */
export type Netns = { readonly path: string } | { readonly thread: number };

/** A container that may create links could make each reading as large as it likes. */
const MOST_INTERFACES = 64;

const trafficIn = (netns: Netns, withDetails: boolean): Traffic & Pick<Counters, "interfaces"> => {
  if ("path" in netns) return isHostNetwork(netns.path) ? NO_TRAFFIC : containerTraffic(netns.path);
  if (isHostNetwork(`/proc/${netns.thread}/ns/net`)) return NO_TRAFFIC;
  const interfaces = threadInterfaces(netns.thread);
  return { ...totalTraffic(interfaces), ...(withDetails && { interfaces: interfaces.slice(0, MOST_INTERFACES) }) };
};

/** With the path of its namespace, this works until the container is removed, also after it has ended. */
export const readCounters = async (
  { runtime, clock }: CounterSource,
  id: string,
  netns: Netns,
  withDetails = false,
): Promise<Counters> => {
  const transferred = trafficIn(netns, withDetails);
  const stats = await runtime.stats(id, withDetails);
  const memoryLimitBytes = Math.min(stats.memoryLimitBytes || Number.POSITIVE_INFINITY, totalmem());
  return { ...stats, ...transferred, memoryLimitBytes, at: clock.monotonic() };
};
