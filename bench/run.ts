// Compares `tsctl run --rm IMAGE true` with `crun run` alone, with several clients at once, and while other containers are
// on the node. The difference is what tswarm adds: the client, the replicated log, networking, logs and the root filesystem.
// Usage, as root: node bench/run.ts [--all]
// With --all it also measures 50 containers and several clients, which takes minutes.
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { RunContainerRequest } from "#proto/gen/control.ts";
import { ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import { withCluster } from "./measure/cluster.ts";
import { runWithCrun } from "./measure/crun.ts";
import { spread } from "./measure/figures.ts";

const { all } = parseArgs({ options: { all: { type: "boolean" } } }).values;
const PRESENT = all ? [0, 50, 200] : [0, 200];
const AT_ONCE = all ? [1, 4, 8] : [1];
const ROUNDS = 5;
/** Containers per round and client. */
const EACH = 4;
const IMAGE = "localhost/busybox:1";

await withCluster(1, async (cluster, control) => {
  const { socket } = cluster.layout.nodes[0]!;
  const { nodes } = await control.listNodes({ filters: [] });
  const node = nodes[0]!.node!.id;
  const tsctl = `${join(ROOT, "bin/tsctl")} --host unix:${socket} run --rm ${IMAGE} true`;

  /** Seconds for `count` containers. */
  const runWithTsctl = (count: number, atOnce: number): number => {
    const at = performance.now();
    execFileSync("sh", ["-c", `seq ${count} | xargs -P ${atOnce} -I{} ${tsctl}`], { stdio: "ignore" });
    return (performance.now() - at) / 1000;
  };

  let present = 0;
  const addContainers = async (wanted: number): Promise<void> => {
    const spec = { container: { image: IMAGE, args: ["sleep", "infinity"] } };
    for (; present < wanted; present++) await control.runContainer(RunContainerRequest.fromPartial({ node, spec }));
    const filters = [{ key: "status", values: ["running"] }];
    while ((await control.listTasks({ filters })).tasks.length < wanted)
      await new Promise((resolve) => setTimeout(resolve, 100));
  };

  console.log("containers   at once   crun run   tsctl run   overhead   (median, ms for one container)");
  for (const wanted of PRESENT) {
    await addContainers(wanted);
    for (const atOnce of AT_ONCE) {
      const [alone, ours]: [number[], number[]] = [[], []];
      // Alternate between the programs, so that other load on the machine affects both.
      for (let round = -1; round < ROUNDS; round++) {
        const count = atOnce * EACH;
        const times = [(await runWithCrun(count, atOnce)).s, runWithTsctl(count, atOnce)].map((s) => (s * 1000) / EACH);
        if (round < 0) continue;
        alone.push(times[0]!);
        ours.push(times[1]!);
      }
      const [crun, run] = [spread(alone).median, spread(ours).median];
      const cells = [wanted, atOnce, crun.toFixed(0), run.toFixed(0), (run - crun).toFixed(0)];
      console.log([10, 10, 11, 12, 11].map((width, i) => String(cells[i]).padStart(width)).join(""));
    }
  }
});
