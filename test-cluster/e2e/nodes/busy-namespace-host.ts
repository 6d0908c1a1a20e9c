import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { ROOT, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";
import { AGENT_FLAG, type BusyHost } from "./busy-host.ts";

/** Forms a cluster of one node on a new host. */
export const busyNamespaceHost = async (cluster: TestCluster): Promise<BusyHost> => {
  await formCluster({ ...cluster, startAgent: (name) => cluster.startAgent(name, AGENT_FLAG) }, 1);
  const { name, socket, cgroup } = cluster.node("node1");
  const variables = [`PATH=${ROOT}/bin:${dirname(process.execPath)}:${process.env.PATH}`, `TSWARM_HOST=unix:${socket}`];
  const root = existsSync("/sys/fs/cgroup/cpu") ? "/sys/fs/cgroup/cpu" : "/sys/fs/cgroup";
  /** Beside the groups of the agent and of the containers, as system.slice and user.slice are. */
  const inGroup = (group: string, script: string): string => {
    const folder = join(root, cgroup, group);
    const joining = `mkdir -p ${folder}; echo $$ >${folder}/cgroup.procs`;
    return cluster.onHost(name, "env", ...variables, "bash", "-ec", `${joining}; ${script}`);
  };
  return {
    sh: (script) => inGroup("user", script),
    startService(script) {
      const pid = Number(inGroup("system", `setsid sh -c '${script}' >/dev/null 2>&1 & echo $!`));
      return () => void process.kill(-pid, "SIGKILL");
    },
    slowness: 1,
  };
};
