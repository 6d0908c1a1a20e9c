// Times the lookups of a container while its node builds an image with 20,000 files, beside a copy of these files by another program.
// The agent answers lookups on the thread that also sends its heartbeats.
// Usage, as root: node bench/busy-builder.ts
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { ROOT, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { withCluster } from "./measure/cluster.ts";
import { writeContext } from "./measure/wide/builds.ts";
import { IMAGE } from "./measure/wide/site.ts";

const run = promisify(execFile);

await withCluster(1, async (cluster) => {
  const node = cluster.layout.nodes[0]!;
  const folder = join(cluster.layout.dir, "context");
  writeContext(folder, 20_000);
  tsctl(node, "network", "create", "--driver", "overlay", "net");
  tsctl(node, "service", "create", "--name", "web", "--network", "net", IMAGE, "sleep", "9999");
  const network = `--net=/proc/${liveContainers(cluster)[0]!.pid}/ns/net`;
  const loads = {
    "at rest": "sync; sleep 10",
    "during a copy": `for i in 1 2 3; do cp -a ${folder} ${folder}$i; sync; done`,
    "during a build": `${ROOT}/bin/tsctl --host unix:${node.socket} build -q ${folder}`,
  };
  for (const [name, script] of Object.entries(loads)) {
    const lookups = run("nsenter", [network, process.execPath, join(import.meta.dirname, "measure/lookups.ts"), "web"]);
    await run("sh", ["-ec", script]).finally(() => lookups.child.stdin!.end());
    const times = Float64Array.from(JSON.parse((await lookups).stdout)).sort();
    const [median, high, longest] = [0.5, 0.99, 1].map((share) =>
      times[Math.ceil(share * times.length) - 1]!.toFixed(1),
    );
    console.log(`${name.padEnd(15)} ${times.length} lookups: median ${median}, 99 % ${high}, longest ${longest} ms`);
  }
});
