// Measures what a network policy costs. Four equal overlays have a client and a server on two nodes: two without a policy, whose
// difference is the noise, one with 10 rules at each end, and one with 1,000. Then it measures how soon a change is in force, and
// counts the entries for the kernel.
// Usage, as root: node bench/policy.ts [rounds = 600] [number of the cluster = 81]

import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { Policy, type PolicyRule } from "#proto/gen/policy.ts";
import { Placement } from "#proto/gen/types.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { type Control, withCluster } from "./measure/cluster.ts";
import { mediansOfParts, printFigures } from "./measure/figures.ts";
import { entriesFor } from "./measure/policy-entries.ts";
import { createOverlay, idleService, isRunning, watchTasks } from "./measure/tasks.ts";

const ROUNDS = Number(process.argv[2] ?? 600);
const IDENTITY = { name: "tswbenchpol", number: Number(process.argv[3] ?? 81) };
const SIZES = [10, 1_000];
const CHANGES = 15;
const [ECHO, FIRST_PORT] = [5202, 7_000];
const TRAFFIC = `${import.meta.dirname}/measure/interleaved-traffic.py`;
const run = promisify(execFile);

/** Sends a datagram every 2 ms. Prints the time (ms) of the first one with an answer, and of the first of 20 without. */
const PROBE = `
import socket, sys, time
probe = socket.socket(type=socket.SOCK_DGRAM)
probe.settimeout(0.002)
state, lost = None, []
while True:
    probe.sendto(b"x", (sys.argv[1], ${ECHO}))
    try:
        probe.recv(1)
        if state != "open": print(state := "open", time.time() * 1000, flush=True)
        lost = []
        time.sleep(0.002)
    except TimeoutError:
        lost.append(time.time() * 1000)
        if len(lost) == 20: print(state := "closed", lost[0], flush=True)`;

const ECHO_SERVER = `
import socket
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(("", ${ECHO}))
while True: server.sendto(*server.recvfrom(1))`;

type Container = { readonly name: string; readonly netns: string; readonly address: string };
type Pair = { readonly size: number; readonly client: Container; readonly server: Container };

const children: ChildProcess[] = [];
const startIn = ({ netns }: Container, ...command: string[]): ChildProcess => {
  children.push(
    spawn("nsenter", [`--net=${netns}`, ...command], { stdio: ["ignore", "pipe", "inherit"], timeout: 600_000 }),
  );
  return children.at(-1)!;
};

const rule = (peer: string, protocol: string, first: number, last = first): PolicyRule => ({
  peer,
  ports: [{ protocol, first, last }],
});

/** The last rule decides. Half of the others have the same peer, and half a prefix of their own. */
const rulesWith = (size: number, last: PolicyRule): { rules: PolicyRule[] } => {
  const peer = (n: number): string => (n % 2 === 0 ? last.peer : `198.18.${n >> 8}.${n & 255}/32`);
  return { rules: [...Array.from({ length: size - 1 }, (_, n) => rule(peer(n), "tcp", 20_000 + n)), last] };
};

/** Returns the time at which the change was requested. */
const setPolicy = async (
  control: Control,
  { name }: Container,
  policy: Partial<Policy> | undefined,
): Promise<number> => {
  const { id, meta, spec } = (await control.getService({ ref: name })).service!;
  const task = { ...spec!.task!, policy: policy && Policy.fromPartial(policy) };
  const began = Date.now();
  await control.updateService({
    id,
    version: meta!.version,
    spec: { ...spec!, task },
    rollback: false,
    allowOpening: true,
  });
  return began;
};

type Probe = { until(state: "open" | "closed"): Promise<number>; stop(): void };

const startProbe = (client: Container, server: Container): Probe => {
  const child = startIn(client, "python3", "-c", PROBE, server.address);
  let last: string[] = [];
  const lines = createInterface(child.stdout!).on("line", (line) => (last = line.split(" ")));
  return {
    async until(state) {
      while (last[0] !== state) await once(lines, "line", { signal: AbortSignal.timeout(20_000) });
      return Number(last[1]);
    },
    stop: () => void child.kill(),
  };
};

const restrict = async (control: Control, { size, client, server }: Pair): Promise<void> => {
  const allowing = ({ name }: Container) => rulesWith(size, rule(name, "tcp", FIRST_PORT, FIRST_PORT + ROUNDS));
  const probe = startProbe(client, server);
  await probe.until("open");
  await setPolicy(control, client, { allowTo: allowing(server) });
  await setPolicy(control, server, { allowFrom: allowing(client) });
  await probe.until("closed").finally(probe.stop);
};

/** Compares each pair with the first, round by round. */
const measureTraffic = async (pairs: readonly Pair[]): Promise<void> => {
  const ends = pairs.map(({ client, server }) => ({
    client: client.netns,
    server: server.netns,
    address: server.address,
  }));
  const { stdout } = await run("python3", [TRAFFIC, `${ROUNDS}`, `${FIRST_PORT}`, JSON.stringify(ends)], {
    timeout: 600_000,
  });
  const { bits, connections }: Record<"bits" | "connections", number[][]> = JSON.parse(stdout);
  const print = (what: string, [base, ...others]: number[][], unit: string, scale: number): void => {
    printFigures(`${what} without a policy`, mediansOfParts(base!.map((rate) => rate / scale)), unit);
    for (const [i, rates] of others.entries()) {
      const ratios = rates.map((rate, round) => rate / base![round]!);
      printFigures(`  another network with ${pairs[i + 1]!.size || "no"} rules`, mediansOfParts(ratios), "×", 3);
    }
  };
  print("throughput", bits, "Gbit/s", 1e9);
  print("connections", connections, "/ms", 1e3);
};

/** From the request until the last client notices it. A permission needs the nodes of both ends. */
const measureChanges = async (control: Control, clients: readonly Container[], server: Container): Promise<void> => {
  const probes = clients.map((client) => startProbe(client, server));
  for (const size of SIZES) {
    const times = { closed: [] as number[], open: [] as number[] };
    for (let round = 0; round <= CHANGES; round++)
      for (const state of ["closed", "open"] as const) {
        const allowFrom = rulesWith(size, rule("network:bench", state === "open" ? "udp" : "tcp", ECHO));
        const began = await setPolicy(control, server, { allowFrom });
        await Promise.all(probes.map((probe) => probe.until(state)));
        // Read it again later, because a stalled server also looks closed.
        await sleep(200);
        const noticed = await Promise.all(probes.map((probe) => probe.until(state)));
        if (round > 0) times[state].push(Math.max(...noticed) - began);
      }
    printFigures(`${size} rules: a change allows on all nodes`, times.open, "ms", 0);
    printFigures(`${size} rules: a change denies on all nodes`, times.closed, "ms", 0);
  }
  for (const probe of probes) probe.stop();
};

/** The number of links in the nodes' overlays and containers that have a program. */
const guardedLinks = (cluster: TestCluster): number => {
  const script = `for ns in "$0"/*; do
    for link in $(nsenter --net="$ns" ip -j link | jq -r '.[].ifname'); do
      nsenter --net="$ns" tc filter show dev "$link" egress
    done
  done`;
  const filters = cluster.layout.nodes.map(({ name, dir }) =>
    cluster.onHost(name, "sh", "-ec", script, `/proc/${cluster.agentPid(name)}/root${dir}/run/netns`),
  );
  return filters.join("").match(/ bpf .* handle /g)?.length ?? 0;
};

await withCluster(
  3,
  async (cluster, control) => {
    const watch = await watchTasks(control);
    const start = async (name: string, network: string, node: string): Promise<Container> => {
      const base = idleService(name, network, 1);
      const placement = Placement.fromPartial({ constraints: [`node.hostname==${node}`] });
      const { service } = await control.createService({ spec: { ...base, task: { ...base.task!, placement } } });
      await watch.until(`${name} running`, (tasks) => tasks.some(isRunning), service!.id);
      const [task] = (await control.listTasks({ filters: [{ key: "service", values: [name] }] })).tasks;
      return { name, netns: `/proc/${task!.status!.pid}/ns/net`, address: task!.attachments[0]!.ipv4.split("/")[0]! };
    };
    const startPair = async (size: number, i: number): Promise<Pair> => {
      const network = await createOverlay(control, `pair${i}`, `10.${201 + i}.0.0/24`);
      return {
        size,
        client: await start(`client${i}`, network, "node1"),
        server: await start(`server${i}`, network, "node2"),
      };
    };
    const pairs: Pair[] = [];
    for (const [i, size] of [0, 0, ...SIZES].entries()) pairs.push(await startPair(size, i));
    const network = await createOverlay(control, "bench");
    const server = await start("server", network, "node2");
    const clients: Container[] = [];
    for (const { name } of cluster.layout.nodes) clients.push(await start(`client-${name}`, network, name));
    watch.close();
    try {
      const restricted = pairs.filter(({ size }) => size > 0);
      for (const each of [server, ...restricted.map((pair) => pair.server)])
        startIn(each, "python3", "-c", ECHO_SERVER);
      for (const pair of restricted) await restrict(control, pair);
      // The managers and agents finish their work.
      await sleep(1_000);
      console.log(`links with a program: ${guardedLinks(cluster)} of the ${2 * pairs.length} that are compared`);
      await measureTraffic(pairs);
      for (const pair of restricted)
        for (const end of [pair.client, pair.server]) await setPolicy(control, end, undefined);
      await measureChanges(control, clients, server);
      const guarded = guardedLinks(cluster);
      await setPolicy(control, server, undefined);
      await sleep(1_000);
      console.log(`links with a program: ${guarded} with a policy, ${guardedLinks(cluster)} after its removal`);
    } finally {
      for (const child of children) child.kill("SIGKILL");
    }
  },
  IDENTITY,
);

for (const replicas of [5, 50, 500]) {
  const { rules, addresses } = entriesFor(replicas);
  console.log(`two services of ${replicas} replicas: ${rules} rules and ${addresses} addresses on a node`);
}
