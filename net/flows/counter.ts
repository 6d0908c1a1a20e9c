// Lets the kernel count the packets of a control group, as long as the counter is open.

import { closeFd } from "#base/linux/descriptors.ts";
import { attachToGroup, type BpfMap, createMap, loadPacketProgram, openGroup, takeEntries } from "#net/kernel/bpf.ts";
import { type FlowCount, readFlowCount } from "./counts.ts";
import { flowProgram, KEY, VALUE } from "./program.ts";

/** Pairs of addresses between two calls of `take`. If there are more, some are forgotten. The map takes about 5 MB. */
const MAX_PAIRS = 32_768;
/** The same for `takeUnanswered`. */
const MAX_UNANSWERED_PAIRS = 8_192;

export type FlowCounter = {
  /** Returns what was counted since the previous call, except for unanswered attempts. */
  take(): FlowCount[];
  /** Returns the unanswered attempts since the previous call. Its cost does not depend on the other traffic. */
  takeUnanswered(): FlowCount[];
  close(): void;
};

const takeCounts = (map: BpfMap): FlowCount[] => {
  const counts: FlowCount[] = [];
  takeEntries(map, (key, value) => counts.push(readFlowCount(key, value)));
  return counts;
};

/**
 * Begins to count.
 * @param group the path of the control group in the hierarchy of cgroup v2. Groups below it are counted too.
 * @throws the error of the kernel if it does not allow BPF programs
 */
export const openFlowCounter = (group: string): FlowCounter => {
  const open: number[] = [];
  const keep = (fd: number): number => {
    open.push(fd);
    return fd;
  };
  const close = (): void => {
    for (const fd of open.splice(0)) closeFd(fd);
  };
  const openMap = (entries: number): BpfMap => {
    const map = createMap(KEY.bytes, VALUE.bytes, entries);
    keep(map.fd);
    return map;
  };
  try {
    const all = openMap(MAX_PAIRS);
    const unanswered = openMap(MAX_UNANSWERED_PAIRS);
    const maps = { all: all.fd, unanswered: unanswered.fd };
    const folder = keep(openGroup(group));
    for (const direction of ["in", "out"] as const)
      keep(attachToGroup(keep(loadPacketProgram(flowProgram(direction, maps))), folder, direction));
    return { take: () => takeCounts(all), takeUnanswered: () => takeCounts(unanswered), close };
  } catch (error) {
    close();
    throw error;
  }
};
