// Lists what exists on a node, to find what a request has left behind.
import { readFileSync } from "node:fs";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { cgroupProcesses, cgroupRoots } from "#test-cluster/harness/namespaces/system.ts";

/** The log of the manager, the cache of builds, and files that are replaced by the next write. */
const MAY_CHANGE = /\/data\/manager\/|\/build\/cache\/|\/view\.bin|\/held\.json/;

const programOf = (pid: number): string[] => {
  try {
    return [readFileSync(`/proc/${pid}/comm`, "utf8").trim()];
  } catch {
    // It has just ended.
    return [];
  }
};

/** Files, mounts, links, firewall rules, control groups and programs, one in each line. */
export const inventory = (cluster: TestCluster, name: string): string[] => {
  const { dir, cgroup } = cluster.node(name);
  const lines = (kind: string, script: string): string[] =>
    cluster
      .onHost(name, "sh", "-c", `${script} || true`)
      .split("\n")
      .map((line) => `${kind} ${line.trim()}`);
  const groups = cgroupRoots().map((root) => `${root}/${cgroup}`);
  return [
    ...lines("file", `find ${dir}/data ${dir}/run -xdev -maxdepth 5`).filter((line) => !MAY_CHANGE.test(line)),
    ...lines("mount", "cut -d ' ' -f 5 /proc/self/mountinfo"),
    ...lines("link", "ls /sys/class/net"),
    ...lines("rule", "nft list ruleset | grep 8080"),
    ...lines("cgroup", `find ${groups.join(" ")} -type d`),
    ...cgroupProcesses(cgroup).flatMap((pid) => programOf(pid).map((program) => `program ${program}`)),
  ];
};
