// Backups and moves of volumes must not take the CPU and the disk from containers, as they would with the agent's weight.
// So their programs run in a control group beside those of the containers.
import { JOB_GROUP_VARIABLE } from "#base/linux/program.ts";
import { type CgroupLayout, createCgroup, joinFiles } from "./cgroup.ts";

export const JOB_GROUP = "jobs";

/** Applies to the background jobs of this process, and to those of a manager that it starts later. */
export const openJobGroup = (layout: CgroupLayout, cgroupParent: string): void => {
  const path = `/${cgroupParent}/${JOB_GROUP}`;
  createCgroup(layout, path, ["cpu", "cpuacct", "blkio"]);
  process.env[JOB_GROUP_VARIABLE] = joinFiles(layout, path).join("\n");
};
