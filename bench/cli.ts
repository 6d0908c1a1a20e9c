// Compares how long `tsctl --help` and `tsctl node ls` take with `node -e 0`, and with the smallest program that makes a
// request with node:http2. Then compares `tsctl node ls` over SSH with the local command, through a relay that adds a delay.
// Usage, as root: node bench/cli.ts [--rounds 15] [--round-trip 50]
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";
import { hostOf } from "#test-cluster/release/hosts/host.ts";
import { type Sshd, startSshd } from "#test-cluster/release/hosts/sshd.ts";
import { parseCount } from "./measure/arguments.ts";
import { withHosts } from "./measure/cluster.ts";
import { printFigures, spread } from "./measure/figures.ts";

const { values } = parseArgs({
  options: { rounds: { type: "string", default: "15" }, "round-trip": { type: "string", default: "50" } },
});
const rounds = parseCount("rounds", values.rounds);
const roundTripMs = parseCount("round-trip", values["round-trip"]);

const TSCTL = join(ROOT, "bin/tsctl");
const ONE_REQUEST = `require("node:http2")
  .connect("http://localhost", { createConnection: () => require("node:net").connect(process.argv[2]) })
  .request().resume().on("close", () => process.exit());`;

type Commands = Readonly<Record<string, readonly string[]>>;

const time = async ([program, ...args]: readonly string[], env: NodeJS.ProcessEnv): Promise<number> => {
  const at = performance.now();
  const [code] = await once(spawn(program!, args, { stdio: "ignore", env }), "exit");
  if (code !== 0) throw new Error(`${program} ${args.join(" ")} ended with ${code}`);
  return performance.now() - at;
};

/** Prints the times, and how each median relates to the first. The commands take turns, so that other load affects all. */
const compare = async (
  commands: Commands,
  env: NodeJS.ProcessEnv,
  relation: (ms: number, firstMs: number) => string,
): Promise<void> => {
  const all = Object.entries(commands).map(([name, command]) => ({ name, command, times: [] as number[] }));
  for (const { command } of all) await time(command, env);
  for (let round = 0; round < rounds; round++)
    for (const { command, times } of all) times.push(await time(command, env));
  const firstMs = spread(all[0]!.times).median;
  for (const { name, times } of all) printFigures(name, times, `ms   ${relation(spread(times).median, firstMs)}`, 1);
};

const measure = async (socket: string, sshd: Sshd): Promise<void> => {
  // Node.js would read these certificates at every start, which flatters the ratios.
  const env = { ...sshd.env, NODE_EXTRA_CA_CERTS: undefined };
  const list = (host: string): string[] => [TSCTL, "--host", host, "node", "ls"];
  const floor = join(sshd.dir, "request.cjs");
  writeFileSync(floor, ONE_REQUEST);
  const local = {
    "node -e 0": [process.execPath, "-e", "0"],
    "one request with node:http2": [process.execPath, floor, socket],
    "tsctl --help": [TSCTL, "--help"],
    "tsctl node ls (target: 2 ×)": list(`unix:${socket}`),
  };
  await compare(local, env, (ms, bareMs) => `${(ms / bareMs).toFixed(2)} ×`);
  const remote = {
    "tsctl node ls": list(`unix:${socket}`),
    "over SSH as root (target: 3 round trips)": list("ssh://root@server"),
    "over SSH with sudo": list("ssh://admin@server"),
    "over SSH with a new connection": ["env", "TSWARM_SSH_KEEP=0", ...list("ssh://root@server")],
  };
  console.log(`\nwith a round trip of ${roundTripMs} ms`);
  await compare(remote, env, (ms, localMs) => `+ ${((ms - localMs) / roundTripMs).toFixed(1)} round trips`);
};

await withHosts(
  1,
  async (cluster) => {
    const host = hostOf(cluster, "node1");
    const sshd = await startSshd(host, roundTripMs);
    try {
      await formCluster(cluster, 1);
      await measure(host.socket, sshd);
    } finally {
      sshd.close();
    }
  },
  { name: "tswbenchcli", number: 29 },
);
