// Measures a container's DNS server with 1 and 100 clients, each with one query in flight: queries per second, latency and the
// server's CPU time for a service name. Compares it with an echo server on node:dgram, and with dnsmasq if that is installed.
// All run in the same namespace.
// Usage, as root: node bench/dns.ts [queries per round = 20000]
import { type ChildProcess, spawn } from "node:child_process";
import { createSocket } from "node:dgram";
import { existsSync, readFileSync } from "node:fs";
import { realClock, systemRandom } from "#base/node/system.ts";
import { Forwarder } from "#net/dns/forwarder.ts";
import { NetworkNames } from "#net/dns/network-names.ts";
import { DnsServer } from "#net/dns/server.ts";
import { flood } from "#net/dns/testing/flood.ts";
import { createNetns, deleteNetns } from "#net/kernel/netns.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";
import { rawSenderIn, tcpListenerIn, udpSocketIn } from "#net/kernel/sockets.ts";
import { DNS_SOCKET_PORT } from "#net/model/dns.ts";
import { printFigures, spread } from "./measure/figures.ts";

const ROUNDS = 5;
const OURS = "127.0.0.11";
const FLOOR = "127.0.0.12";
const DNSMASQ = "127.0.0.13";
const DNSMASQ_PATH = "/usr/sbin/dnsmasq";

const name = `tswarm-bench-${process.pid}`;
const netnsPath = `/run/netns/${name}`;
const questions = Number(process.argv[2] ?? 20_000);

/** The CPU time of a process's main thread. The clients run in another one. */
const cpuMicroseconds = (pid: number): number =>
  Number.parseInt(readFileSync(`/proc/${pid}/schedstat`, "utf8"), 10) / 1000;

const startFloor = async (): Promise<() => void> => {
  const socket = createSocket({ type: "udp4", lookup: (address, _, found) => found(null, address, 4) });
  await new Promise<void>((done) => socket.bind({ fd: udpSocketIn(netnsPath, FLOOR, 53) }, () => done()));
  socket.on("message", (message: Buffer, from) => {
    // Set the number of answers to 1, because the client checks it.
    message[7] = 1;
    socket.send(message, from.port, from.address);
  });
  return () => socket.close();
};

const startDnsmasq = async (): Promise<ChildProcess> => {
  const options = ["--keep-in-foreground", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--user=root"];
  const own = [
    "--bind-interfaces",
    `--listen-address=${DNSMASQ}`,
    "--except-interface=none",
    "--address=/web/10.0.0.2",
  ];
  const child = spawn("ip", ["netns", "exec", name, DNSMASQ_PATH, ...options, ...own, "--pid-file="], {
    stdio: "inherit",
  });
  await new Promise((done) => setTimeout(done, 500));
  return child;
};

createNetns(netnsPath);
const forwarder = new Forwarder({ upstreams: [], clock: realClock, timeoutMs: 1000 });
const stops: (() => void)[] = [];
try {
  const rtnl = Rtnl.open(netnsPath);
  rtnl.linkSet("lo", { up: true });
  rtnl.dnsFilterSet();
  rtnl.close();
  const names = new NetworkNames();
  names.update([
    { name: "web", stack: "", aliases: [], mode: "vip", vip4: "10.0.0.2", vip6: "", backends: [], ports: [] },
  ]);
  const server = await DnsServer.start({
    udpFd: udpSocketIn(netnsPath, OURS, DNS_SOCKET_PORT),
    tcpFd: tcpListenerIn(netnsPath, OURS, DNS_SOCKET_PORT),
    rawFd: rawSenderIn(netnsPath),
    zone: { stack: "", networks: [{ name: "n", suffixes: ["n"], internal: true, subnets: [], names }] },
    outside: { forwarder, always: false, singleLabels: true },
    random: systemRandom,
  });
  stops.push(() => void server.close(), await startFloor());
  const servers: [what: string, address: string, pid: number][] = [
    ["tswarm", OURS, process.pid],
    ["floor (echo in Node)", FLOOR, process.pid],
  ];
  if (existsSync(DNSMASQ_PATH)) {
    const dnsmasq = await startDnsmasq();
    stops.push(() => dnsmasq.kill());
    servers.push(["dnsmasq", DNSMASQ, dnsmasq.pid!]);
  }
  for (const clients of [1, 100]) {
    const rates = new Map<string, number[]>(servers.map(([what]) => [what, []]));
    const p99 = new Map<string, number[]>(servers.map(([what]) => [what, []]));
    const cpu = new Map<string, number[]>(servers.map(([what]) => [what, []]));
    // Alternate between the servers, so that other load on the machine affects all of them. The first round is a
    // warm-up.
    for (let round = -1; round < ROUNDS; round++) {
      for (const [what, server, pid] of servers) {
        const cpuBefore = cpuMicroseconds(pid);
        const result = await flood({ netnsPath, server, name: "web", questions, clients, inFlight: 1 });
        if (result.answered < questions) throw new Error(`${what} answered ${result.answered} of ${questions}`);
        if (round < 0) continue;
        cpu.get(what)!.push((cpuMicroseconds(pid) - cpuBefore) / questions);
        rates.get(what)!.push(questions / result.seconds);
        p99.get(what)!.push(result.microseconds.sort()[Math.floor(questions * 0.99)]!);
      }
    }
    const median = (list: Map<string, number[]>, what: string) => spread(list.get(what)!).median;
    for (const [what] of servers) {
      printFigures(`${what}, ${clients} in flight`, rates.get(what)!, "queries/s", 0);
      printFigures(`${what}, ${clients} in flight, 99th percentile`, p99.get(what)!, "µs", 0);
      printFigures(`${what}, ${clients} in flight, CPU per query`, cpu.get(what)!, "µs", 1);
    }
    for (const [what] of servers.slice(1)) {
      const times = (median(rates, "tswarm") / median(rates, what)).toFixed(2);
      const slower = (median(p99, "tswarm") / median(p99, what)).toFixed(2);
      console.log(`${clients} in flight, compared with ${what}: ${times} × its rate, ${slower} × its 99th percentile`);
    }
  }
} finally {
  for (const stop of stops) stop();
  forwarder.close();
  deleteNetns(netnsPath);
}
