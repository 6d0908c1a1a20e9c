// Moves a volume of 1 GiB with 10,000 files of random data, of which a task rewrites 1 % each second, and compares that with rsync
// between the same nodes. That rsync uses its daemon without encryption, and waits for the disk too. The goals: the move takes at most
// 1.5 times as long until the task runs again, and the task is stopped for at most a tenth of that time.
// Usage, as root: node bench/volume-move.ts [MiB] [RATE]. RATE, such as 1gbit, limits the link of the source.
import { execFile, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { startTsctl } from "#test-cluster/e2e/background-tsctl.ts";
import { eventually, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { printFigures } from "./measure/figures.ts";

const FILES = 10_000;
const MEBIBYTES = Number(process.argv[2] ?? 1_024);
const RATE = process.argv[3];
const [NUMBER, PORT] = [174, 8_730];
const CHANGE = `while :; do for i in $(seq ${FILES / 100}); do echo $i >> /data/$i; done; sleep 1; done`;

const cluster = await startCluster("benchmove", NUMBER, 3, 1);
const at = (line: string, ...more: string[]): string => tsctl(cluster.node("node1"), ...line.split(" "), ...more);
const peakMiB = (node: string): number =>
  Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${cluster.agentPid(node)}/status`, "utf8"))![1]) / 1_024;
const onNode = (node: string, ...argv: [string, ...string[]]): [string, string[]] => {
  const [program, ...args] = cluster.command(node, ...argv);
  return [program!, args];
};

/** Returns the seconds that rsync takes. */
const timeRsync = async (files: string): Promise<number> => {
  const config = join(cluster.node("node2").dir, "rsyncd.conf");
  const copy = join(cluster.node("node3").dir, "copy");
  writeFileSync(config, `port = ${PORT}\nuid = 0\nreverse lookup = no\n[files]\npath = ${files}\n`);
  const daemon = spawn(...onNode("node2", "rsync", "--daemon", "--no-detach", `--config=${config}`), {
    stdio: "ignore",
  });
  const url = `rsync://192.168.${NUMBER}.2:${PORT}/`;
  try {
    await eventually("rsync listens", 5_000, () => cluster.onHost("node3", "rsync", url));
    const began = performance.now();
    await promisify(execFile)(
      ...onNode("node3", "sh", "-c", 'rsync -aHAXS "$0files/" "$1" && sync -f "$1"', url, copy),
    );
    return (performance.now() - began) / 1_000;
  } finally {
    daemon.kill();
    rmSync(copy, { recursive: true, force: true });
  }
};

try {
  at(
    "service create --name db --constraint node.hostname==node2 --mount source=data,target=/data localhost/tools:1 sh -c",
    CHANGE,
  );
  at("service update --constraint-rm node.hostname==node2 db");
  const files = join(cluster.node("node2").dir, "data/volumes/data/_data");
  for (let i = 1; i <= FILES; i++)
    writeFileSync(join(files, String(i)), randomBytes(Math.floor((MEBIBYTES * 2 ** 20) / FILES)));
  cluster.onHost("node2", "sync", "-f", files);
  if (RATE)
    cluster.onHost("node2", "tc", ...`qdisc add dev eth0 root tbf rate ${RATE} burst 1mb latency 20ms`.split(" "));
  const rsync = await timeRsync(files);
  const before = ["node2", "node3"].map(peakMiB);
  const began = performance.now();
  const move = startTsctl(cluster.node("node1").socket, ["volume", "move", "data", "--to", "node3"]);
  const printed = (pattern: RegExp) => eventually(`tsctl prints ${pattern}`, 60_000, () => pattern.test(move.text()));
  await printed(/copying the rest/);
  const stoppedAt = performance.now();
  await printed(/does not run there yet\n.*starting its tasks on node3\n/);
  const runsAt = performance.now();
  if ((await move.exit) !== 0) throw new Error(move.text());
  const seconds = (runsAt - began) / 1_000;
  printFigures("rsync", [rsync], "s");
  printFigures("the move, until the task runs again", [seconds / rsync], "×");
  printFigures("  the part in which the task is stopped", [(runsAt - stoppedAt) / 1_000 / seconds], "×");
  printFigures(
    "growth of the agents' peak memory",
    ["node2", "node3"].map((node, i) => peakMiB(node) - before[i]!),
    "MiB",
  );
} finally {
  await cluster.down();
}
