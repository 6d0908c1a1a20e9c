// Lists everything on the machine that tswarm creates. Comparing the lists before and after a test shows whether
// anything is left behind.
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { cgroupRoots, run } from "#test-cluster/harness/namespaces/system.ts";

export type Footprint = Readonly<Record<string, readonly string[]>>;

const lines = (text: string): string[] =>
  text
    .split("\n")
    .map((l) => l.trim())
    .filter((l) => l !== "")
    .sort();

/**
 * `marks` are strings that occur in the names of the tested cluster's processes and directories. They distinguish it
 * from other clusters on the machine.
 */
export const footprint = (marks: readonly string[]): Footprint => {
  const ours = (text: string) => marks.some((m) => text.includes(m));
  const processes: string[] = [];
  for (const pid of readdirSync("/proc").filter((p) => /^\d+$/.test(p))) {
    try {
      const command = readFileSync(`/proc/${pid}/cmdline`, "utf8").replaceAll("\0", " ").trim();
      if (ours(command) && Number(pid) !== process.pid) processes.push(`${pid} ${command}`);
    } catch {
      // The process has ended in the meantime.
    }
  }
  return {
    namespaces: lines(run("ip", ["netns", "list"])).filter(ours),
    // Other programs may create links and tables meanwhile.
    links: lines(run("ip", ["-o", "link"]).replace(/^\d+: ([^:@]+).*$/gm, "$1")).filter((name) =>
      name.startsWith("ts"),
    ),
    tables: lines(run("nft", ["list", "tables"])).filter((name) => name.endsWith(" tswarm")),
    mounts: lines(readFileSync("/proc/self/mountinfo", "utf8")).filter(ours),
    cgroups: cgroupRoots().flatMap((root) =>
      readdirSync(root)
        .filter(ours)
        .map((name) => `${root}/${name}`),
    ),
    folders: existsSync("/var/lib/tswarm-test") ? readdirSync("/var/lib/tswarm-test").filter(ours) : [],
    processes,
  };
};
