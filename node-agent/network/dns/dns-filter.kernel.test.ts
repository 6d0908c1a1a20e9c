// A container runs its own DNS server beside that of the agent, on the real kernel. The clients and servers are dig, dnsmasq and socat.
import { type ChildProcess, execFile } from "node:child_process";
import { once } from "node:events";
import { Socket } from "node:net";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { realClock, systemRandom } from "#base/node/system.ts";
import { createSupervisor } from "#base/supervisor.ts";
import { Forwarder } from "#net/dns/forwarder.ts";
import { framed } from "#net/dns/upstream.ts";
import { netnsPathOf } from "#net/exec/kernel.ts";
import { type ScratchHost, scratchHost } from "#net/exec/testing/scratch-host.ts";
import { tcpSocketIn } from "#net/kernel/sockets.ts";
import { emptyView, type View } from "#node-agent/cluster/session/view.ts";
import { createDnsServers, type DnsServers } from "#node-agent/network/dns/dns-servers.ts";
import { handOver, type Sockets, takeOver } from "#node-agent/network/dns/handover.ts";
import { type HostReconciler, startHostReconciler } from "#node-agent/network/reconciler/host-reconciler.ts";
import { Network, Task } from "#proto/gen/types.ts";

const VTEP = "192.0.2.1";
const NS = "c-t";
const network = Network.fromPartial({
  id: "n",
  spec: { driver: "bridge", internal: true },
  subnets: [{ subnet: "172.20.1.0/24", gateway: "172.20.1.1" }],
});
const task = Task.fromPartial({
  id: "t",
  attachments: [{ networkId: "n", ipv4: "172.20.1.2/24", mac: "02:42:00:00:00:01" }],
});
const view: View = { ...emptyView, networks: new Map([["n", network]]) };

/** The agent knows no names here, and the container's server has an address for this one. */
const OWN_NAME = "own.test";
const FROM_AGENT = ["NXDOMAIN", "NXDOMAIN"];

describe("port 53 of a container", () => {
  let scratch: ScratchHost;
  let host: HostReconciler;
  let forwarder: Forwarder;
  let servers: DnsServers | undefined;
  const children: ChildProcess[] = [];

  const netnsPath = (): string => netnsPathOf(scratch.place.runDir, NS);
  const shell = (script: string): string => scratch.inside(NS, "sh", "-ec", script);
  const until = async (isDone: () => boolean): Promise<void> => {
    while (!isDone()) await sleep(20);
  };

  /** Without `hasDnsFilters`, the servers occupy port 53. */
  const startAgent = async (hasDnsFilters: boolean, inherited: Sockets = new Map()): Promise<void> => {
    const options = { netnsPath, forwarder, random: systemRandom, logger: silentLogger, view };
    servers = createDnsServers({ ...options, hasDnsFilters, inherited });
    await servers.serve(task);
  };
  const restartAgent = async (meanwhile: () => Promise<void>): Promise<void> => {
    const path = join(scratch.place.runDir, "sockets.json");
    handOver(path, servers!.sockets());
    await servers!.stopAll();
    await meanwhile();
    await startAgent(true, takeOver(path));
  };

  /** Returns the address or the status of the answer, or why there is none. */
  const dig = async (server: string, name: string, ...flags: string[]): Promise<string> => {
    const command = [`--net=${netnsPath()}`, "dig", `@${server}`, "+tries=1", "+time=15", name, ...flags];
    const { stdout } = await promisify(execFile)("nsenter", command).catch((error: { stdout: string }) => error);
    const found =
      /\d\s+IN\s+A\s+(\S+)/.exec(stdout) ?? /status: (\w+)/.exec(stdout) ?? /(refused|timed out)/.exec(stdout);
    return found?.[1] ?? stdout;
  };
  /** Over UDP and TCP. */
  const ask = (server: string, name: string, ...flags: string[]): Promise<string[]> =>
    Promise.all(["+notcp", "+tcp"].map((transport) => dig(server, name, transport, ...flags)));

  /** Resolves when the program has logged `ready`. Rejects with its log if it ends before. */
  const start = (ready: RegExp, ...command: string[]): Promise<ChildProcess> => {
    const child = scratch.spawn(NS, ...command);
    children.push(child);
    let log = "";
    return new Promise((resolve, reject) => {
      child.stderr.on("data", (chunk) => ready.test((log += chunk)) && resolve(child));
      child.on("close", () => reject(new Error(log)));
    });
  };
  const startDnsmasq = (): Promise<ChildProcess> => {
    const flags = `-d --conf-file=/dev/null -R -h --server=127.0.0.11 --host-record=${OWN_NAME},192.0.2.7`;
    return start(/using nameserver/, "dnsmasq", ...flags.split(" "));
  };
  const bind = (address: string): Promise<ChildProcess> =>
    start(/listening on|starting data transfer/, "socat", "-d", "-d", "-u", address, "-");

  beforeEach(async () => {
    scratch = scratchHost();
    forwarder = new Forwarder({ upstreams: [], clock: realClock, timeoutMs: 100 });
    host = startHostReconciler({
      ...scratch.place,
      pidOf: () => 0,
      lan: { of: () => [], planFor: () => undefined, problems: () => [] },
      logger: silentLogger,
      supervisor: createSupervisor({ clock: realClock, logger: silentLogger, onChange: () => {} }),
      onChange: () => {},
      canEncrypt: false,
      canFilterDns: true,
    });
    host.inputs.self = { ...host.inputs.self, nodeId: "n1", vtep: VTEP, ownVtep: VTEP };
    host.inputs.view = view;
    host.inputs.tasks.set(task.id, task);
    await host.applyFor(task);
  });
  afterEach(async () => {
    for (const child of children.splice(0)) child.kill("SIGKILL");
    await servers?.stopAll();
    forwarder.close();
    host.doctor.stop();
    await host.removeAll();
    await host.stop();
    scratch.remove();
  });

  it("can be bound on all addresses, with any options", async () => {
    await startAgent(true);
    for (const kind of ["UDP4-RECV:53", "UDP6-RECV:53,ipv6only=0", "TCP4-LISTEN:53", "TCP6-LISTEN:53,ipv6only=0"])
      for (const options of [",reuseaddr=0", ",reuseaddr", ",reuseport"]) {
        const server = await bind(kind + options);
        expect(await ask("127.0.0.11", OWN_NAME), kind + options).to.deep.equal(FROM_AGENT);
        server.kill();
        await once(server, "close");
      }
  });

  it("replaces a filter with another program", async () => {
    const [, priority] = /pref (\d+)/.exec(shell("tc filter show dev lo ingress"))!;
    shell(`tc filter replace dev lo ingress pref ${priority} handle 1 bpf bytecode '1,6 0 0 0'`);
    await host.doctor.examine({ repair: true });
    await startAgent(true);
    expect(await ask("127.0.0.11", OWN_NAME)).to.deep.equal(FROM_AGENT);
  });

  it("can be bound after the agent has closed a connection", async () => {
    await startAgent(true);
    const client = new Socket({ fd: tcpSocketIn(netnsPath(), "127.0.0.1") }).connect(53, "127.0.0.11");
    client.on("error", () => {}).resume();
    client.write(framed(Buffer.from("no query")));
    await new Promise((closed) => client.on("close", closed));
    await bind("TCP4-LISTEN:53,reuseaddr=0");
  });

  it("serves dnsmasq, which forwards to the agent", async () => {
    await startAgent(true);
    await startDnsmasq();
    for (const address of ["127.0.0.1", "172.20.1.2"])
      expect(await ask(address, OWN_NAME)).to.deep.equal(["192.0.2.7", "192.0.2.7"]);
    expect(servers!.queries().not_found).to.equal(0);
    expect(await dig("127.0.0.1", "udp.test")).to.equal("NXDOMAIN");
    expect(await dig("127.0.0.1", "tcp.test", "+tcp")).to.equal("NXDOMAIN");
    expect(servers!.queries().not_found).to.equal(2);
  });

  it("is the only port that the container's firewall sees, and needs no rules there", async () => {
    await startAgent(true);
    const rules = `flush ruleset; table ip own {
      chain out { type filter hook output priority 0; policy drop; ct state established accept; th dport 53 accept; }
      chain in { type filter hook input priority 0; policy drop; ct state established accept; th dport 53 accept; }
      chain nat { type nat hook postrouting priority 100; masquerade; }
    }`;
    scratch.inside(NS, "nft", rules);
    expect(await ask("127.0.0.11", OWN_NAME)).to.deep.equal(FROM_AGENT);
  });

  it("refuses queries without an agent, and never passes them to the container's server", async () => {
    expect(await ask("127.0.0.11", OWN_NAME)).to.deep.equal(["refused", "refused"]);
    await startDnsmasq();
    expect(await ask("127.0.0.11", OWN_NAME, "+time=1")).to.deep.equal(["timed out", "timed out"]);
  });

  for (const [change, before] of [
    ["a restart", true],
    ["a restart, if the agent's sockets have port 53", false],
  ] as const)
    it(`answers the queries that arrive during ${change}`, async () => {
      await startAgent(before);
      let answers: Promise<string[]> | undefined;
      await restartAgent(async () => {
        answers = ask("127.0.0.11", OWN_NAME);
        await until(() => shell("ss -Hlntu src 127.0.0.11").match(/^\w+ +\w+ +[1-9]/gm)?.length === 2);
      });
      expect(await answers).to.deep.equal(FROM_AGENT);
    });

  it("gets its filter back, and the doctor reports the repair", async () => {
    await startAgent(true);
    for (const damage of [
      "tc filter del dev lo ingress",
      "tc qdisc del dev lo clsact",
      "printf 'qdisc del dev lo clsact\\nqdisc add dev lo ingress\\n' | tc -batch -",
    ]) {
      shell(damage);
      await until(() => shell("tc filter show dev lo ingress").includes("tswarm-dns"));
      expect(await ask("127.0.0.11", OWN_NAME), damage).to.deep.equal(FROM_AGENT);
    }
    expect(JSON.stringify((await host.doctor.examine({ repair: false })).findings)).to.include("DNS filter of lo");
  });
});
