// The CPU time of all processes in a control group and the groups below it.
import { existsSync, mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { cgroupRoots } from "#test-cluster/harness/namespaces/system.ts";

/** The hierarchy that counts CPU time, and how to read it. */
const hierarchy = (): { readonly root: string; readonly seconds: (folder: string) => number } => {
  const v1 = cgroupRoots().find((root) => existsSync(join(root, "cpuacct.usage")));
  if (v1 !== undefined)
    return { root: v1, seconds: (folder) => Number(readFileSync(join(folder, "cpuacct.usage"), "utf8")) / 1e9 };
  const usage = (folder: string): number =>
    Number(/^usage_usec (\d+)/m.exec(readFileSync(join(folder, "cpu.stat"), "utf8"))![1]) / 1e6;
  return { root: cgroupRoots()[0]!, seconds: usage };
};

/** The seconds used so far. */
export const cpuSecondsOf = (group: string): number => {
  const { root, seconds } = hierarchy();
  return seconds(join(root, group));
};

/** Creates a group that only counts CPU time. Returns the file to which a process writes its pid to join it. */
export const createCpuGroup = (group: string): string => {
  const folder = join(hierarchy().root, group);
  mkdirSync(folder, { recursive: true });
  return join(folder, "cgroup.procs");
};
