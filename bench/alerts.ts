// Measures the CPU time that alerts cost a node with 100 containers, which is also the leader. Periods without and with a receiver alternate.
// Usage, as root: node bench/alerts.ts [MINUTES of a period = 3] [PAIRS = 2] [SERVICES = 20]

import { setTimeout as sleep } from "node:timers/promises";
import { ReceiverSpec } from "#proto/gen/alert.ts";
import { startReceivers } from "#test-cluster/e2e/alert-receivers.ts";
import { type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { parseCount } from "./measure/arguments.ts";
import { type Control, cpuSeconds, withCluster } from "./measure/cluster.ts";
import { printFigures } from "./measure/figures.ts";

const CONTAINERS = 100;
const minutes = parseCount("minutes", process.argv[2] ?? "3", 1);
const pairs = parseCount("pairs", process.argv[3] ?? "2", 1);
const services = parseCount("services", process.argv[4] ?? "20", 1);

const measure = async (cluster: TestCluster, control: Control): Promise<void> => {
  const at = (line: string): string => tsctl(cluster.node("node1"), ...line.split(" "));
  using receivers = await startReceivers(cluster);
  at("network create --driver overlay app");
  const flags = `--network app --replicas ${Math.ceil(CONTAINERS / services)} --update-monitor 1ms`;
  for (let i = 0; i < services; i++) at(`service create --name web${i} ${flags} localhost/busybox:1 httpd -f`);
  await sleep(30_000);
  const percent = async (): Promise<number> => {
    const before = cpuSeconds(cluster);
    await sleep(minutes * 60_000);
    return (100 * (cpuSeconds(cluster) - before)) / (minutes * 60);
  };
  const spec = ReceiverSpec.fromPartial({ name: "alive", type: "heartbeat", url: `${receivers.url}/alive` });
  const [without, added]: [number[], number[]] = [[], []];
  for (let pair = 0; pair < pairs; pair++) {
    without.push(await percent());
    await control.addReceiver({ spec });
    // The first round measures more than the later ones.
    await sleep(30_000);
    added.push((await percent()) - without.at(-1)!);
    await control.removeReceiver(spec);
  }
  printFigures("without a receiver", without, "% of a core");
  printFigures("added by a receiver", added, "% of a core");
  console.log(`${receivers.bodies("/alive").length - pairs} rounds in ${pairs * minutes} minutes`);
};

await withCluster(1, measure, { name: "tswalertcost", number: 82 });
