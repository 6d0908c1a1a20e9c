import { dirname } from "node:path";
import { ROOT, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";
import { AGENT_FLAG, type BusyHost } from "./busy-host.ts";

/** Forms a cluster of one node on a new host. */
export const busyNamespaceHost = async (cluster: TestCluster): Promise<BusyHost> => {
  await formCluster({ ...cluster, startAgent: (name) => cluster.startAgent(name, AGENT_FLAG) }, 1);
  const { name, socket } = cluster.node("node1");
  const variables = [`PATH=${ROOT}/bin:${dirname(process.execPath)}:${process.env.PATH}`, `TSWARM_HOST=unix:${socket}`];
  return { sh: (script) => cluster.onHost(name, "env", ...variables, "bash", "-ec", script), slowness: 1 };
};
