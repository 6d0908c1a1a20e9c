// Overloads a node in several ways while a client on it sends five requests a second, each with a lookup. Then removes the service
// that causes the load, and compares that time with the one at rest. The goals are no failed request, and a ratio of at most 3.
// Usage, as root: node bench/busy-host.ts
import { IMAGE, LOADS, startTraffic, underLoad } from "#test-cluster/e2e/nodes/busy-host.ts";
import { busyNamespaceHost } from "#test-cluster/e2e/nodes/busy-namespace-host.ts";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import { withHosts } from "./measure/cluster.ts";

await withHosts(1, async (cluster) => {
  const host = await busyNamespaceHost(cluster);
  host.sh(`tsctl image load -i ${(await ensureImages()).images.find(({ name }) => name === IMAGE)!.archive}`);
  await startTraffic(host);
  let restMs = 0;
  for (const load of [LOADS.none, LOADS.program, LOADS.cpu, LOADS.disk, LOADS.logs, LOADS.forks]) {
    const { answered, failed, removalMs } = await underLoad(host, load, () => {});
    restMs ||= removalMs;
    const removal = `service rm ${removalMs.toFixed(0).padStart(5)} ms, ${(removalMs / restMs).toFixed(1)} ×`;
    console.log(`${load.name.padEnd(32)} ${removal}   ${failed} of ${answered + failed} requests failed`);
  }
});
