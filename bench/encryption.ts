// Compares the throughput of an encrypted overlay (iperf3) with a VXLAN tunnel over IPsec that was configured by hand,
// between the same two hosts. These are namespaces. If this kernel has no ESP, they are in a virtual machine.
// Usage, as root: node bench/encryption.ts [seconds per run = 3] [runs = 11]
import { execFile, spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { netnsPathOf } from "#net/exec/kernel.ts";
import {
  ADDRESSES,
  CONTAINERS,
  createEncryptedHosts,
  type EncryptedHosts,
  SIDES,
  VTEPS,
} from "#net/exec/testing/encrypted-hosts.ts";
import { probeCapabilities } from "#net/kernel/capabilities.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { printFigures, spread } from "./measure/figures.ts";

const SECONDS = Number(process.argv[2] ?? 3);
const RUNS = Number(process.argv[3] ?? 11);
const ROOT = join(import.meta.dirname, "..");
const MANUAL_PORT = 4999;
const MANUAL_ADDRESSES = ["10.77.0.1", "10.77.0.2"] as const;
const start = promisify(execFile);

/** Two connected namespaces, and the address of the second one. */
type Tunnel = { readonly paths: readonly string[]; readonly server: string };

/** Connects two new namespaces like an encrypted overlay does: with a veth, a bridge, a VXLAN device and IPsec. */
const connectByHand = ({ hosts }: EncryptedHosts, containers: readonly ScratchNetns[]): Tunnel => {
  const mac = (side: number): string => `02:00:00:00:77:0${side + 1}`;
  const keys = SIDES.map(() => `0x${randomBytes(20).toString("hex")}`);
  const states = SIDES.map(
    (from) =>
      `ip xfrm state add src ${VTEPS[from]} dst ${VTEPS[from === 0 ? 1 : 0]} proto esp spi ${1_000 + from} reqid 7 ` +
      `mode transport flag esn replay-window 4096 aead 'rfc4106(gcm(aes))' ${keys[from]} 128 ` +
      `sel proto 17 dport ${MANUAL_PORT}`,
  );
  const policy = (direction: string, from: string, to: string): string =>
    `ip xfrm policy add src ${from} dst ${to} proto 17 dport ${MANUAL_PORT} dir ${direction} ` +
    `tmpl src ${from} dst ${to} proto esp reqid 7 mode transport`;
  for (const side of SIDES) {
    const [own, other] = [VTEPS[side], VTEPS[side === 0 ? 1 : 0]];
    const script = `
      ${states.join("\n")}
      ${policy("out", own, other)}
      ${policy("in", other, own)}
      ip link add hand0 mtu 1416 type bridge
      ip link add hand1 mtu 1416 type vxlan id 77 dstport ${MANUAL_PORT} local ${own} nolearning
      bridge fdb append ${mac(1 - side)} dev hand1 dst ${other}
      ip link add hand2 mtu 1416 type veth peer name eth0 mtu 1416 address ${mac(side)} netns ${containers[side]!.name}
      ip link set hand0 up
      for port in hand1 hand2; do ip link set $port master hand0 up; done`;
    hosts[side].netns.exec("sh", "-ec", script);
    const { exec } = containers[side]!;
    exec("ip", "link", "set", "eth0", "up");
    exec("ip", "addr", "add", `${MANUAL_ADDRESSES[side]}/24`, "dev", "eth0");
    exec("ip", "neigh", "add", MANUAL_ADDRESSES[side === 0 ? 1 : 0], "lladdr", mac(1 - side), "dev", "eth0");
  }
  return { paths: containers.map(({ path }) => path), server: MANUAL_ADDRESSES[1] };
};

/** In Mbit/s. */
const throughput = async ({ paths: [client, server], server: address }: Tunnel): Promise<number> => {
  const inside = async (path: string, ...command: string[]): Promise<string> =>
    (await start("nsenter", [`--net=${path}`, ...command])).stdout;
  const serving = inside(server!, "iperf3", "--server", "--one-off");
  while (!(await inside(server!, "ss", "-Htln", "sport = :5201")).includes("5201")) await sleep(20);
  const result = await inside(client!, "iperf3", "--json", "--time", String(SECONDS), "--client", address);
  await serving;
  return JSON.parse(result).end.sum_received.bits_per_second / 1e6;
};

const compare = async (): Promise<void> => {
  const pair = createEncryptedHosts();
  const containers = SIDES.map(() => scratchNetns());
  try {
    pair.apply();
    const paths = SIDES.map((side) => netnsPathOf(pair.hosts[side].place.runDir, CONTAINERS[side]));
    const tunnels = [{ paths, server: ADDRESSES[1] }, connectByHand(pair, containers)];
    const rates: [number[], number[]] = [[], []];
    // The order changes with each run, because the second one could profit from the first.
    for (let run = 0; run < RUNS; run++)
      for (const i of run % 2 === 0 ? ([0, 1] as const) : ([1, 0] as const))
        rates[i].push(await throughput(tunnels[i]!));
    printFigures("encrypted overlay: TCP", rates[0], "Mbit/s", 0);
    printFigures("manual VXLAN and IPsec: TCP", rates[1], "Mbit/s", 0);
    const ratio = spread(rates[0].map((rate, run) => rate / rates[1][run]!)).median;
    console.log(`encrypted overlay compared with the manual tunnel: ${ratio.toFixed(2)} × the throughput`);
  } finally {
    for (const container of containers) container.remove();
    pair.remove();
  }
};

const inMachine = (): number => {
  const script = [
    "test-cluster/harness/machines/main.ts",
    "run",
    "node",
    "bench/encryption.ts",
    String(SECONDS),
    String(RUNS),
  ];
  return spawnSync(process.execPath, script, { cwd: ROOT, stdio: "inherit" }).status ?? 1;
};

if (probeCapabilities().esp === "") await compare();
else process.exitCode = inMachine();
