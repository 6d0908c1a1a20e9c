// Finds out who uses most of a resource: a container, or another program of the host. It reads all processes, so it only runs
// while a resource is overloaded.
import { readdirSync, readFileSync } from "node:fs";
import { setImmediate as nextTurn } from "node:timers/promises";
import { attempt } from "#base/attempt.ts";
import { decodeFlow, encodeFlowDump } from "#net/codec/conntrack.ts";
import { NETLINK_NETFILTER, NetlinkSocket } from "#net/kernel/netlink-socket.ts";
import { type CgroupLayout, cgroupStats, childGroups } from "#node-agent/containers/runtime/cgroup.ts";
import { withoutLogSuffix } from "#node-agent/containers/runtime/log-group.ts";
import { US_PER_TICK } from "#node-agent/reports/usage/host.ts";
import { growth } from "#node-agent/reports/usage/pressure.ts";

/** The name of a control group below that of all containers, the name of a program outside of it, or a source address. */
export type Consumer = `${"group" | "program" | "address"}:${string}`;
export type Amounts = Map<Consumer, number>;
type Counter = {
  readonly consumer: Consumer;
  readonly count: number;
  /** The process to whose counter the kernel adds this one at its end. */
  readonly heir?: string | undefined;
};
/** By the process or control group that they belong to. */
export type Counters = Map<string, Counter>;
type Resource = "cpu" | "memory" | "disk";

const PROCESSES_PER_TURN = 100;
/** The kernel lists flows in the order of their hashes, so the first ones are a random sample. */
const SAMPLED_FLOWS = 2_000;

const add = (amounts: Amounts, consumer: Consumer, amount: number): void =>
  void amounts.set(consumer, (amounts.get(consumer) ?? 0) + amount);

const sumOf = (text: string, pattern: RegExp): number =>
  text.matchAll(pattern).reduce((sum, [, number]) => sum + Number(number), 0);

/** See proc(5). Each gets a function that reads a file of the process. */
const OF_PROCESS: Readonly<Record<Resource, (read: (file: string) => string) => number>> = {
  cpu(read) {
    const stat = read("stat");
    const [user, system] = stat
      .slice(stat.lastIndexOf(")") + 2)
      .split(" ")
      .slice(11);
    return (Number(user) + Number(system)) * US_PER_TICK;
  },
  memory: (read) => sumOf(read("status"), /^VmRSS:\s+(\d+)/gm) * 1_024,
  disk: (read) => sumOf(read("io"), /^(?:read|write)_bytes: (\d+)/gm),
};

const identityOf = (pid: string): string =>
  ["comm", "cgroup"].map((file) => readFileSync(`/proc/${pid}/${file}`, "utf8")).join();

/** The bytes of memory in use, or counters of CPU time and of bytes from and to disks. @param parent such as "/tswarm" */
export const readCounters = async (layout: CgroupLayout, parent: string, resource: Resource): Promise<Counters> => {
  const counters: Counters = new Map();
  for (const name of childGroups(layout, parent)) {
    const { cpuUsageUs, memoryBytes, readBytes, writtenBytes } = cgroupStats(layout, `${parent}/${name}`);
    const count = { cpu: cpuUsageUs, memory: memoryBytes, disk: readBytes + writtenBytes }[resource];
    counters.set(`/${name}`, { consumer: `group:${withoutLogSuffix(name)}`, count });
    await nextTurn();
  }
  // The agent and the manager are left out. With their weight, this search and the questions of `status` can make them the largest.
  const own = identityOf("self");
  const pids = readdirSync("/proc").filter((name) => /^\d+$/.test(name));
  for (const [i, pid] of pids.entries()) {
    const read = (file: string): string => readFileSync(`/proc/${pid}/${file}`, "utf8");
    const put = (consumer: Consumer, count: number): void =>
      void counters.set(pid, {
        consumer,
        count,
        heir: resource === "disk" ? /^PPid:\s+(\d+)/m.exec(read("status"))?.[1] : undefined,
      });
    // It may have ended.
    attempt(() => {
      if (identityOf(pid) === own) return;
      const group = read("cgroup").split(`:${parent}/`)[1]?.split(/[/\n]/, 1)[0];
      if (group === undefined) put(`program:${read("comm").trim()}`, OF_PROCESS[resource](read));
      // With cgroup v1, what the kernel writes from its cache counts for no group.
      else if (resource === "disk" && layout.version === 1)
        put(`group:${withoutLogSuffix(group)}`, sumOf(read("io"), /^write_bytes: (\d+)/gm));
    });
    if (i % PROCESSES_PER_TURN === 0) await nextTurn();
  }
  return counters;
};

/** What each consumer has used between two readings. Processes come and go, so each is compared with itself. */
export const usedBetween = (before: Counters, now: Counters): Amounts => {
  const amounts: Amounts = new Map();
  for (const [source, { consumer, count }] of now) add(amounts, consumer, growth(before.get(source)?.count, count));
  for (const [source, { count, heir = "" }] of before)
    if (!now.has(source) && now.has(heir)) add(amounts, now.get(heir)!.consumer, -count);
  return amounts;
};

/** Counts a sample of the host's tracked connections by their source. */
export const sampleConnections = (): Amounts => {
  using socket = NetlinkSocket.open(null, NETLINK_NETFILTER);
  const amounts: Amounts = new Map();
  const messages = socket.dumpInParts(encodeFlowDump(), "dump flows").flatMap((part) => part.values());
  for (const { payload } of messages.take(SAMPLED_FLOWS))
    add(amounts, `address:${decodeFlow(payload).original.source}`, 1);
  return amounts;
};

/** Undefined if nobody uses anything. */
export const largest = (amounts: Amounts): Consumer | undefined =>
  [...amounts].filter(([, amount]) => amount > 0).sort(([, a], [, b]) => b - a)[0]?.[0];
