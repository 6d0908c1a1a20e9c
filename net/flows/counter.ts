// Lets the kernel count the packets of a control group, as long as the counter is open.

import { closeFd } from "#base/linux/descriptors.ts";
import { COUNT_IN, COUNT_OUT, MAPS } from "#net/bpf/gen/flows.ts";
import { attachToGroup, type BpfMap, loadPacketProgram, openGroup, takeEntries } from "#net/kernel/bpf.ts";
import { createShapedMap, linkProgram, type ShapedMap } from "#net/kernel/bpf-object.ts";
import { type FlowCount, readFlowCount } from "./counts.ts";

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
  const openMap = (name: keyof typeof MAPS): ShapedMap => {
    const map = createShapedMap(MAPS[name], name);
    keep(map.fd);
    return map;
  };
  try {
    const all = openMap("all");
    const unanswered = openMap("unanswered");
    const folder = keep(openGroup(group));
    for (const [direction, program] of [
      ["in", COUNT_IN],
      ["out", COUNT_OUT],
    ] as const)
      keep(attachToGroup(keep(loadPacketProgram(linkProgram(program, { all, unanswered }))), folder, direction));
    return { take: () => takeCounts(all), takeUnanswered: () => takeCounts(unanswered), close };
  } catch (error) {
    close();
    throw error;
  }
};
