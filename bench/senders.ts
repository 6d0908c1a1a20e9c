// Measures the cost of the anti-spoofing rules, which only let containers send from their own addresses. Two containers
// of an overlay network on one host exchange data while the rules are removed and added again every 100 ms, so that
// other load on the machine affects both cases.
// Usage, as root: node bench/senders.ts [rounds = 100]
import { once } from "node:events";
import { createInterface } from "node:readline";
import { netnsPathOf } from "#net/exec/kernel.ts";
import { Reconciler } from "#net/exec/reconciler.ts";
import { scratchHost } from "#net/exec/testing/scratch-host.ts";
import { runNft } from "#net/kernel/nft.ts";
import { renderInterimElements } from "#net/plan/nat/ruleset.ts";
import { planHost } from "#net/plan/testing/plans.ts";
import { attach, container, emptyHost, host, overlayNetwork } from "#net/plan/testing/testdata.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";
import { printFigures, spread } from "./measure/figures.ts";

const ROUNDS = Number(process.argv[2] ?? 100);
const ROUND_MS = 100;

const SERVER = `
const net = require("net");
net.createServer((s) => s.on("error", () => {}).end("x")).listen(7000, "0.0.0.0", 1024, () =>
  net.createServer((s) => s.on("error", () => {}).resume()).listen(7001, "0.0.0.0", () => console.log("ready")));`;
/** Prints the number of its connections or megabytes so far whenever it reads a byte from stdin. */
const CLIENT = `
const net = require("net");
let done = 0;
const connect = () => net.connect(7000, "10.1.0.3").on("error", () => {}).resume().on("close", () => { done++; connect(); });
const stream = () => {
  const s = net.connect(7001, "10.1.0.3"), bytes = Buffer.alloc(1 << 18);
  const write = () => { while (s.write(bytes)); };
  s.on("drain", write).on("connect", write);
  Object.defineProperty(globalThis, "sent", { get: () => (s.bytesWritten - s.writableLength) / 1e6 });
};
const at = Number(process.argv[1]);
if (at === 0) stream(); else for (let i = 0; i < at; i++) connect();
process.stdin.on("data", () => console.log(at === 0 ? sent : done));`;

const scratch = scratchHost();
const reconciler = new Reconciler(scratch.place);
scratch.netns.exec("ip", "link", "add", "uplink", "type", "bridge");
scratch.netns.exec("ip", "addr", "add", "192.0.2.1/24", "dev", "uplink");
scratch.netns.exec("ip", "link", "set", "uplink", "up");
const network = overlayNetwork(1);
const desired = host({
  networks: [network],
  containers: [2, 3].map((n) => container(`t${n}`, attach(network, n))),
});
const ruleset = planHost(desired, emptyHost()).flatMap((op) =>
  op.op === "nft-set" && op.ns === "o-4097" ? [op.ruleset + renderInterimElements(new Map(), op.senders)] : [],
);
const rules = ruleset[0]!.slice(ruleset[0]!.indexOf("table bridge"));
const overlay = netnsPathOf(scratch.place.runDir, "o-4097");

const { errors } = reconciler.apply(desired);
if (errors.length > 0) throw new Error(errors[0]!.reason);
const server = scratch.spawn("c-t3", process.execPath, "-e", SERVER);
await once(server.stdout, "data");

/**
 * Returns the rates per second without and with the rules. `at` is the number of parallel connections, 0: one stream.
 */
const measure = async (at: number): Promise<{ readonly without: number[]; readonly withRules: number[] }> => {
  const client = scratch.spawn("c-t2", process.execPath, "-e", CLIENT, String(at));
  const answers = createInterface(client.stdout)[Symbol.asyncIterator]();
  const ask = async (): Promise<{ done: number; at: number }> => {
    client.stdin.write("?");
    return { done: Number((await answers.next()).value), at: performance.now() };
  };
  const rate = async (): Promise<number> => {
    const before = await ask();
    await sleep(ROUND_MS);
    const after = await ask();
    return ((after.done - before.done) * 1000) / (after.at - before.at);
  };
  const measured = { without: [] as number[], withRules: [] as number[] };
  await ask();
  for (let i = 0; i < ROUNDS; i++) {
    runNft(overlay, "delete table bridge tswarm");
    measured.without.push(await rate());
    runNft(overlay, rules);
    measured.withRules.push(await rate());
  }
  client.kill();
  return measured;
};

try {
  for (const [at, name, unit] of [
    [0, "one stream", "MB/s"],
    [1, "connections, one at a time", "/s"],
    [16, "connections, 16 at a time", "/s"],
  ] as const) {
    const { without, withRules } = await measure(at);
    printFigures(`${name}: without rules`, without, unit, 0);
    printFigures("  with rules", withRules, unit, 0);
    const mean = (values: readonly number[]): number => values.reduce((sum, value) => sum + value, 0) / values.length;
    const medians = spread(withRules).median / spread(without).median;
    console.log(
      `  with rules / without: ${medians.toFixed(2)} (medians), ${(mean(withRules) / mean(without)).toFixed(2)} (means)`,
    );
  }
} finally {
  server.kill();
  reconciler.teardown();
  scratch.remove();
}
