// Measures for how long a client on the LAN gets no answer from a floating address when its holder fails. Debian's keepalived
// runs on the same three hosts, with its default interval of 1 s and with 0.1 s. The client pings every 10 ms.
// Usage, as root: node bench/floating.ts [runs of each kind = 3]
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { machine } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { unpackPackage } from "#base/testing/debian-package.ts";
import { eventually, list, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { fixSwitchMac, nodesWith, setSwitched } from "#test-cluster/e2e/floating-lan.ts";
import { joinCgroup, sleep } from "#test-cluster/harness/namespaces/system.ts";
import { createRouter } from "#test-cluster/release/hosts/outside.ts";
import { parseCount } from "./measure/arguments.ts";
import { printFigures } from "./measure/figures.ts";

const [V4, V6] = ["192.168.41.50", "fd77:41::50"];
const LIBRARIES = [
  "libsnmp40",
  "libnl-3-200",
  "libnl-genl-3-200",
  "libnl-route-3-200",
  "libglib2.0-0",
  "libsensors5",
  "libpci3",
  "libwrap0",
];
/** Longer than any gap. */
const WATCH_MS = 4_500;

const runs = parseCount("runs", process.argv[2] ?? "3");
const keepalived = join(unpackPackage("keepalived"), "usr/sbin/keepalived");
const libraries = LIBRARIES.map(unpackPackage).flatMap((root) =>
  ["lib", "usr/lib"].map((lib) => join(root, lib, `${machine()}-linux-gnu`)),
);
const cluster = await startCluster("tswfloatbench", 41);
const { nodes, switchNetns, cgroup } = cluster.layout;
const at = (...args: string[]): string => tsctl(nodes[0]!, ...args);

const start = (netns: string, ...command: string[]): ChildProcess => {
  const child = spawn("ip", ["netns", "exec", netns, ...command], { stdio: ["ignore", "pipe", "inherit"] });
  joinCgroup(`${cgroup}/outside`, child.pid!);
  return child;
};

const holderOf = (address: string): Promise<string> =>
  eventually(`one node has ${address}`, 10_000, () => {
    const holders = nodesWith(cluster, address);
    return holders.length === 1 && holders[0];
  });

/** The longest time between two answers, in ms. */
const gapAfter = async (address: string, fault: () => unknown): Promise<number> => {
  const ping = start(switchNetns, "ping", "-nD", "-i", "0.01", "-c", "3000", address);
  const times: number[] = [];
  createInterface(ping.stdout!).on("line", (line) => {
    if (line.includes("bytes from")) times.push(1_000 * Number.parseFloat(line.slice(1)));
  });
  await eventually(`${address} answers`, 5_000, () => times.length > 0);
  await sleep(1_000 * Math.random());
  fault();
  await sleep(WATCH_MS);
  const count = times.length;
  await eventually(`${address} answers again`, 5_000, () => times.length > count);
  ping.kill();
  return Math.max(...times.slice(1).map((time, i) => time - times[i]!));
};

const cutOff = async (address: string): Promise<number> => {
  const holder = await holderOf(address);
  const gap = await gapAfter(address, () => setSwitched(cluster, holder, false));
  setSwitched(cluster, holder, true);
  return gap;
};

const endAgent = async (signal: NodeJS.Signals): Promise<number> => {
  const holder = await holderOf(V4);
  const gap = await gapAfter(V4, () => cluster.agentPid(holder) > 0 && process.kill(cluster.agentPid(holder), signal));
  await cluster.startAgent(holder);
  return gap;
};

/** Moves the address to the leader by draining the others. */
const cutOffLeader = async (address: string): Promise<number> => {
  const leader = list(cluster, "node1", "node", "ls").find((row) => row.ManagerStatus === "Leader")!.Hostname;
  const others = nodes.filter(({ name }) => name !== leader);
  for (const { name } of others) at("node", "update", "--availability", "drain", "--allow-downtime", name);
  await eventually("the leader has the address", 10_000, () => nodesWith(cluster, address)[0] === leader);
  for (const { name } of others) at("node", "update", "--availability", "active", name);
  return cutOff(address);
};

const measure = async (what: string, trial: () => Promise<number>): Promise<void> => {
  const gaps: number[] = [];
  for (let i = 0; i < runs; i++) {
    await eventually("all managers are back", 10_000, () => at("cluster", "status").includes("3 of 3 voters"));
    await sleep(3_000);
    gaps.push(await trial());
  }
  printFigures(what, gaps, "ms", 0);
};

const measureKeepalived = async (seconds: number, address: string): Promise<void> => {
  const daemons = nodes.map(({ netns, dir }, i) => {
    const file = join(dir, "keepalived.conf");
    const settings = [
      "version 3",
      "interface eth0",
      "virtual_router_id 41",
      `priority ${100 + i}`,
      "nopreempt",
      `advert_int ${seconds}`,
    ];
    writeFileSync(
      file,
      ["vrrp_instance bench {", ...settings, "virtual_ipaddress {", address, "}", "}", ""].join("\n"),
    );
    const flags = ["--dont-fork", "--no-syslog", "--vrrp", "-f", file, "-p", `${file}.pid`, "-r", `${file}.vrrp.pid`];
    return start(netns, "env", `LD_LIBRARY_PATH=${libraries.join(":")}`, keepalived, ...flags);
  });
  await measure(`keepalived at ${seconds} s: holder cut off`, () => cutOff(address));
  await Promise.all(daemons.map((daemon) => daemon.kill() && once(daemon, "exit")));
};

try {
  fixSwitchMac(cluster);
  await createRouter(cluster);
  at("cluster", "update", "--floating-address", V4, "--floating-address", V6);
  await measure("tswarm: holder and leader cut off, IPv4", () => cutOffLeader(V4));
  await measure("tswarm: holder and leader cut off, IPv6", () => cutOffLeader(V6));
  await measure("tswarm: agent killed", () => endAgent("SIGKILL"));
  await measure("tswarm: agent stopped", () => endAgent("SIGTERM"));
  await measureKeepalived(1, "192.168.41.51");
  await measureKeepalived(0.1, "192.168.41.52");
} finally {
  await cluster.down();
}
