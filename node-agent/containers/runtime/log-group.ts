// conmon starts in the agent's control group, which has a high weight. The work on a container's output must count for that
// container instead, so conmon moves to a group beside the container's, with the same CPU limit and weight.
// It can't join the container's own group: it would be frozen with it, and keep it from creating groups of its own.
import { writeFile } from "node:fs/promises";
import { isAlive, type ProcessId } from "#base/linux/pidfd.ts";
import { type CgroupLayout, copyCpuLimits, createCgroup, joinFiles } from "./cgroup.ts";

const SUFFIX = "-log";

export const logGroupOf = (containerGroup: string): string => `${containerGroup}${SUFFIX}`;

/** The name of the container's group, for that group or the one of its log. */
export const withoutLogSuffix = (name: string): string =>
  name.endsWith(SUFFIX) ? name.slice(0, -SUFFIX.length) : name;

/** Rejects if the kernel refuses it. */
export const chargeLogging = async (layout: CgroupLayout, containerGroup: string, conmon: ProcessId): Promise<void> => {
  const group = logGroupOf(containerGroup);
  createCgroup(layout, group, ["cpu", "cpuacct", "blkio", "memory"]);
  copyCpuLimits(layout, containerGroup, group);
  // Not synchronous, because the kernel can take 20 ms to move a process.
  for (const file of joinFiles(layout, group))
    if (isAlive(conmon)) await writeFile(file, `${conmon.pid}`, { flag: "r+" });
};
