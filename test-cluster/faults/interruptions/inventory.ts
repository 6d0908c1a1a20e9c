// Lists what exists on a node, to find what a request has left behind.
import { readdirSync, readFileSync } from "node:fs";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { cgroupProcesses, cgroupRoots } from "#test-cluster/harness/namespaces/system.ts";

/** The log of the manager, the cache of builds except for their containers, and files that are replaced by the next write. */
const MAY_CHANGE = /\/data\/manager\/|\/build\/storage\/(?!overlay-containers\/\w{64}$)|\/view\.bin/;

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
  // Without a parent, buildah would create its groups at the top.
  const strayGroups = cgroupRoots().flatMap((root) => readdirSync(root).filter((group) => group.startsWith("buildah")));
  return [
    ...lines("file", `find ${dir}/data ${dir}/run -xdev -maxdepth 5`).filter((line) => !MAY_CHANGE.test(line)),
    ...lines("mount", "cut -d ' ' -f 5 /proc/self/mountinfo"),
    ...lines("link", "ls /sys/class/net"),
    ...lines("rule", "nft list ruleset | grep 8080"),
    ...lines("cgroup", `find ${groups.join(" ")} -type d`),
    ...strayGroups.map((group) => `cgroup ${group}`),
    ...cgroupProcesses(cgroup).flatMap((pid) => programOf(pid).map((program) => `program ${program}`)),
  ];
};
