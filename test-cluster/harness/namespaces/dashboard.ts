import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { ROOT, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { joinCgroup } from "#test-cluster/harness/namespaces/system.ts";

/** Runs `tsctl dashboard` on a node until the cluster is removed. */
export const startDashboard = async (
  cluster: TestCluster,
  node: string,
  ...flags: string[]
): Promise<{ readonly url: string; readonly server: ChildProcess }> => {
  const { socket, dir } = cluster.node(node);
  const server = spawn(join(ROOT, "bin/tsctl"), ["--host", `unix:${socket}`, "dashboard", "--no-open", ...flags], {
    stdio: ["ignore", "pipe", "ignore"],
    detached: true,
    env: { ...process.env, TSWARM_CONFIG: join(dir, "config.json") },
  });
  joinCgroup(`${cluster.layout.cgroup}/dashboard`, server.pid!);
  const [url] = (await once(createInterface(server.stdout), "line")) as [string];
  server.stdout.destroy();
  server.unref();
  return { url, server };
};
