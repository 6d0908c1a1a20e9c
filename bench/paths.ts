// Measures the cost of load balancing. Compares a service's virtual IP with the backend's own address, and a published
// port (of the backend's node and of another one) with a server on the node itself. Measures the throughput with
// iperf3, and the connections per second of a client that opens one at a time and of one that keeps 16 open.
// Hand-made DNAT shows the floor for published ports. Before these runs, the paths take turns in short rounds on one CPU
// (measure/interleaved-traffic.py), which gives steady ratios on a busy machine too.
// Usage, as root: node bench/paths.ts [seconds per run = 1] [runs = 2] [rounds = 200] [number of the cluster = 81]

import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { promisify } from "node:util";
import { withCluster } from "./measure/cluster.ts";
import { printFigures, spread } from "./measure/figures.ts";
import { createManualDnat } from "./measure/manual-dnat.ts";
import { ACCEPT, createPaths, type Path, plainPorts, trafficPathOf } from "./measure/service-paths.ts";
import { compareInTurns } from "./measure/turns.ts";

const SECONDS = Number(process.argv[2] ?? 1);
const RUNS = Number(process.argv[3] ?? 2);
const ROUNDS = Number(process.argv[4] ?? 200);
const IDENTITY = { name: "tswbenchpath", number: Number(process.argv[5] ?? 81) };
const run = promisify(execFile);

const SERVER = `
let listening = 0;
for (const port of [${ACCEPT}]) require("net").createServer((s) => s.on("error", () => {}).end("x"))
  .listen(port, "0.0.0.0", 1024, () => ++listening === ${ACCEPT.length} && console.log("ready"));`;
/** Opens connections and waits for the end of each one before the next. Prints their number at the end. */
const CLIENT = `
const [address, port, at, ms] = process.argv.slice(1);
const end = performance.now() + Number(ms);
let made = 0, open = 0;
const next = () => {
  if (performance.now() > end) { if (open === 0) console.log(made); return; }
  open++;
  const s = require("net").connect({ host: address, port: Number(port) });
  s.on("error", (e) => { console.error(e.message); process.exit(1); });
  s.resume().on("close", () => { made++; open--; next(); });
};
for (let i = 0; i < Number(at); i++) next();`;

const inside = async (ns: string, ...command: string[]): Promise<string> =>
  (await run("nsenter", [`--net=${ns}`, ...command], { timeout: 60_000 })).stdout;

const throughput = async ({ from, to, ports }: Path): Promise<number> => {
  const out = await inside(
    from,
    "iperf3",
    "--json",
    "--time",
    String(SECONDS),
    "--client",
    to,
    "--port",
    String(ports.iperf),
  );
  return JSON.parse(out).end.sum_received.bits_per_second / 1e9;
};

const connections = async ({ from, to, ports }: Path, at: number): Promise<number> => {
  const ms = SECONDS * 1000;
  const out = await inside(from, process.execPath, "-e", CLIENT, to, String(ports.accept), String(at), String(ms));
  return Number(out) / SECONDS;
};

await withCluster(
  3,
  async (cluster, control) => {
    const all = await createPaths(cluster, control);
    const manual = createManualDnat(cluster.layout);
    const byHand = { from: all.onNode.from, serverNs: manual.serverNs };
    const groups: readonly (readonly Path[])[] = [
      [all.direct, all.vip],
      [
        all.onNode,
        all.sameNode,
        all.otherNode,
        { name: "outside, manual DNAT over a veth", ...byHand, to: manual.sameHost, ports: plainPorts(1) },
        { name: "outside, manual DNAT over VXLAN", ...byHand, to: manual.otherHost, ports: plainPorts(2) },
      ],
    ];
    const children: ChildProcess[] = [];
    try {
      for (const paths of groups) await compareInTurns(ROUNDS, paths.map(trafficPathOf));
      if (RUNS === 0) return;
      console.log("== iperf3 and Node.js");
      for (const ns of [all.direct.serverNs, all.onNode.serverNs, manual.serverNs]) {
        children.push(spawn("nsenter", [`--net=${ns}`, "iperf3", "--server"], { stdio: "ignore" }));
        const accept = spawn("nsenter", [`--net=${ns}`, process.execPath, "-e", SERVER]);
        children.push(accept);
        await once(accept.stdout, "data");
      }
      for (const paths of groups) {
        const measured = paths.map(() => ({ rate: [] as number[], one: [] as number[], many: [] as number[] }));
        for (let i = 0; i < RUNS; i++)
          for (const [w, path] of paths.entries()) {
            measured[w]!.rate.push(await throughput(path));
            measured[w]!.one.push(await connections(path, 1));
            measured[w]!.many.push(await connections(path, 16));
          }
        for (const [w, { name }] of paths.entries()) {
          printFigures(`${name}: TCP`, measured[w]!.rate, "Gbit/s");
          printFigures("  connections, one at a time", measured[w]!.one, "/s", 0);
          printFigures("  connections, 16 at a time", measured[w]!.many, "/s", 0);
          if (w === 0) continue;
          const ratio = (of: "rate" | "one" | "many"): string =>
            (spread(measured[w]![of]).median / spread(measured[0]![of]).median).toFixed(2);
          console.log(
            `  compared with the first path: ${ratio("rate")} × the throughput, ${ratio("one")} × and ${ratio("many")} × the connections`,
          );
        }
      }
    } finally {
      for (const child of children) child.kill();
      manual.remove();
    }
  },
  IDENTITY,
);
