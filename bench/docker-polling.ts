// Measures what it costs a manager's node that `docker service create` asks for the service, its tasks and the nodes five times
// per second, compared with an idle node and with the client itself.
// Usage, as root: node bench/docker-polling.ts
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";
import { cpuSeconds, withCluster } from "./measure/cluster.ts";
import { cpuMs } from "./measure/cpu.ts";
import { dockerCommand } from "./measure/dockerd.ts";
import { printFigures } from "./measure/figures.ts";

const SECONDS = 20;
const ROUNDS = 3;
/** No node fits, so the client waits until it is ended. */
const SERVICE = ["--name", "waits", "--replicas", "100", "--constraint", "node.labels.a==b", "localhost/busybox:1"];

await withCluster(1, async (cluster) => {
  const node = cluster.node("node1");
  const [program, ...flags] = dockerCommand(join(node.dir, "run/docker.sock"));
  /** In percent of a core. */
  const usage = async (work: () => unknown): Promise<{ readonly node: number; readonly client: number }> => {
    const [nodeBefore, clientBefore] = [cpuSeconds(cluster), cpuMs()];
    await work();
    const percent = (seconds: number): number => (100 * seconds) / SECONDS;
    return { node: percent(cpuSeconds(cluster) - nodeBefore), client: percent((cpuMs() - clientBefore) / 1_000) };
  };
  const [idle, polled, client]: [number[], number[], number[]] = [[], [], []];
  for (let round = 0; round < ROUNDS; round++) {
    const waiting = await usage(() =>
      spawnSync(program!, [...flags, "service", "create", ...SERVICE], { timeout: SECONDS * 1_000, stdio: "ignore" }),
    );
    polled.push(waiting.node);
    client.push(waiting.client);
    idle.push((await usage(() => sleep(SECONDS * 1_000))).node);
    tsctl(node, "service", "rm", "waits");
  }
  console.log("CPU time in percent of a core, with 100 tasks (min / median / max)");
  printFigures("idle node", idle, "%", 1);
  printFigures("node with a polling client", polled, "%", 1);
  printFigures("the client", client, "%", 1);
});
