// Measures how long `tsctl net why` takes, with the start of the command, for paths that work and for the slowest kinds of
// faults: those in which nothing answers.
// Usage, as root: node bench/net-why.ts [--rounds 3]
import { parseArgs } from "node:util";
import { type Change, filter, stopped } from "#test-cluster/faults/planted/changes.ts";
import { ask, startSite } from "#test-cluster/faults/planted/site.ts";
import { parseCount } from "./measure/arguments.ts";

const NUMBER = 243;

const CASES: readonly (readonly [name: string, path: string, fault?: Change])[] = [
  ["works, one backend", "client web:80"],
  ["works, three backends", "client pool:80"],
  ["works, from outside", "outside node1:8080"],
  ["VXLAN is blocked", "client web:80", filter("switch", "forward", "udp dport 4789 drop")],
  ["5 % loss", "client web:80", filter("n_web.1", "input", "numgen random mod 20 0 drop")],
  ["the server is stopped", "client web:80", stopped("n_web.1")],
  ["the server's node is cut off", "client web:80", filter("switch", "forward", "ip daddr $NODE2 drop")],
];

const { values: flags } = parseArgs({ options: { rounds: { type: "string", default: "3" } } });
const rounds = parseCount("rounds", flags.rounds);
const site = await startSite("tswbwhy", NUMBER);

const timed = (path: string): string => {
  const start = performance.now();
  let verdict = "reaches";
  try {
    ask(site, "net", "why", "--format", "json", ...path.split(" "));
  } catch (error) {
    verdict = JSON.parse((error as { stdout: string }).stdout).cause?.code ?? "no cause";
  }
  return `${((performance.now() - start) / 1_000).toFixed(1)} s (${verdict})`;
};

try {
  for (const [name, path, fault] of CASES) {
    const undo = await fault?.(site);
    console.log(`${name}: ${Array.from({ length: rounds }, () => timed(path)).join(", ")}`);
    await undo?.();
  }
} finally {
  await site.down();
}
