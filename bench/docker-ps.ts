// Measures `docker ps` on a node with 1,000 running containers: the request, whose goal is 50 ms, and the whole command.
// Usage, as root: node bench/docker-ps.ts [CONTAINERS]
import { get } from "node:http";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { RunContainerRequest } from "#proto/gen/control.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";
import { cpuSeconds, withCluster } from "./measure/cluster.ts";
import { cpuMs } from "./measure/cpu.ts";
import { docker } from "./measure/dockerd.ts";
import { printFigures } from "./measure/figures.ts";

const CONTAINERS = Number(process.argv[2] ?? 1_000);
const ROUNDS = 30;

const listContainers = (socketPath: string): Promise<Buffer> =>
  new Promise((resolve, reject) => {
    get({ socketPath, path: "/containers/json" }, (response) => resolve(buffer(response))).once("error", reject);
  });

await withCluster(1, async (cluster, control) => {
  const socket = join(cluster.node("node1").dir, "run/docker.sock");
  const node = (await control.listNodes({ filters: [] })).nodes[0]!.node!.id;
  const spec = { container: { image: "localhost/busybox:1", args: ["sleep", "infinity"] } };
  for (let i = 0; i < CONTAINERS; i++) await control.runContainer(RunContainerRequest.fromPartial({ node, spec }));
  while (JSON.parse(String(await listContainers(socket))).length < CONTAINERS) await sleep(1_000);

  const [request, nodeCpu, command, clientCpu]: [number[], number[], number[], number[]] = [[], [], [], []];
  for (let round = 0; round < ROUNDS; round++) {
    const [asked, cpuBefore] = [performance.now(), cpuSeconds(cluster)];
    await listContainers(socket);
    request.push(performance.now() - asked);
    nodeCpu.push((cpuSeconds(cluster) - cpuBefore) * 1000);
    const [started, clientBefore] = [performance.now(), cpuMs()];
    docker(socket, "ps");
    command.push(performance.now() - started);
    clientCpu.push(cpuMs() - clientBefore);
  }
  console.log(`${CONTAINERS} running containers (min / median / max)`);
  printFigures("GET /containers/json", request, "ms", 0);
  printFigures("  CPU time of the node", nodeCpu, "ms", 0);
  printFigures("docker ps", command, "ms", 0);
  printFigures("  CPU time of the client", clientCpu, "ms", 0);
});
