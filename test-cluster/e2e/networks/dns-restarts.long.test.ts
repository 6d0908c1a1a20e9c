// Real resolvers look up names continuously while the agent restarts or crashes. The upstream resolver runs in this process. It
// answers late, so that forwarded queries are always in flight. The resolvers wait longer than by default, because a restart takes
// many seconds on a busy machine.

import { execFile, execFileSync, spawn, spawnSync } from "node:child_process";
import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { Socket as TcpSocket } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { promisify } from "node:util";
import { expect } from "chai";
import { decode, encode } from "dns-packet";
import { framed } from "#net/dns/upstream.ts";
import { tcpSocketIn, udpSocketIn } from "#net/kernel/sockets.ts";
import { allOf, eventually, tsctl } from "#test-cluster/e2e/fixture.ts";
import { runIn } from "#test-cluster/faults/planted/site.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import {
  addressesOf,
  inNetworkOf,
  type LiveContainer,
  liveContainers,
} from "#test-cluster/harness/namespaces/containers.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";

const NAME = "tswdnsrestart";
const SERVER = "127.0.0.11";
const UPSTREAM = "127.0.0.99";
const EXTERNAL = "192.0.2.1";
const BUFFER_BYTES = 16 * 1024 * 1024;

// Each client reads names from its input, and prints the address or the error.
const eachLine = (command: string): string => `while read name; do echo $(${command} $name 2>&1); done`;
const C_ARES = `${process.execPath} -e 'const resolver = new dns.Resolver({ tries: 8 });
readline.createInterface(process.stdin).on("line", (name) =>
  resolver.resolve4(name, (error, found) => console.log(String(error?.code ?? found))))'`;
const RESOLVERS = {
  glibc: eachLine("./gcc"),
  musl: eachLine("./musl-gcc"),
  "c-ares": C_ARES,
  // dig prints a comment when it tries again.
  "dig +tcp": "while read name; do echo $(dig +short +tcp $name | tail -n 1); done",
};
const WITHOUT_RETRY = {
  "dig, one try": eachLine("dig +short +tries=1 +time=30"),
  "dig +tcp, one try": eachLine("dig +short +tries=1 +time=30 +tcp"),
};

const queryFor = (name: string): Buffer => encode({ type: "query", questions: [{ type: "A", name }] });
const hasAddress = (answer: Buffer): boolean => decode(answer).answers!.length === 1;

describe("DNS while the agent restarts", function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let container: LiveContainer;
  let address: string;
  let upstream: Socket | undefined;
  let serial = 0;
  const cleanups: (() => unknown)[] = [];

  const netns = (): string => `/proc/${container.pid}/ns/net`;
  const uncachedName = (): string => `n${serial++}.example.test`;

  before(async () => {
    await findCluster(NAME)?.down();
    cluster = await createCluster({ name: NAME, number: 44, nodes: 1, images: await usualArchives() });
    const node = cluster.node("node1");
    for (const compiler of ["gcc", "musl-gcc"])
      execFileSync(compiler, ["-o", join(node.dir, compiler), join(import.meta.dirname, "look-up.c")]);
    writeFileSync(join(node.dir, "resolv.conf"), `nameserver ${UPSTREAM}\n`);
    writeFileSync(join(node.dir, "client.conf"), `nameserver ${SERVER}\noptions timeout:15\n`);
    writeFileSync(join(node.dir, "default.conf"), `nameserver ${SERVER}\n`);
    runIn(cluster, "node1", `mount --bind ${node.dir}/resolv.conf /etc/resolv.conf`);
    upstream = createSocket("udp4", (message, from) => {
      const { id, questions = [] } = decode(message);
      const answers = [{ type: "A", name: questions[0]!.name, ttl: 60, data: EXTERNAL } as const];
      const answer = encode({ type: "response", id, flags: 0x0180, questions, answers });
      setTimeout(() => upstream?.send(answer, from.port, from.address), 200);
    }).bind({ fd: udpSocketIn(`/run/netns/${node.netns}`, UPSTREAM, 53, BUFFER_BYTES) });
    await formCluster(cluster, 1);
    tsctl(node, ..."network create -d overlay --attachable app".split(" "));
    tsctl(node, ..."service create --name web --network app localhost/tools:1 sleep infinity".split(" "));
    container = liveContainers(cluster)[0]!;
    address = addressesOf(container)[0]!;
    await eventually("the task has a name", 5_000, () =>
      inNetworkOf(container, "dig", `@${SERVER}`, "+short", "tasks.web").includes(address),
    );
  });
  afterEach(() => {
    for (const cleanup of cleanups.splice(0)) cleanup();
  });
  after(async () => {
    upstream?.close();
    upstream = undefined;
    await cluster?.down();
  });

  const restart = async (signal: NodeJS.Signals, meanwhile: () => unknown = () => {}): Promise<void> => {
    process.kill(cluster.agentPid("node1"), signal);
    await eventually("the agent has ended", 10_000, () => cluster.agentPid("node1") === 0);
    await meanwhile();
    await cluster.startAgent("node1");
  };

  /** Runs a client in the container's network. Returns the growing list of its results. */
  const startClient = (script: string, nextName: () => string): string[] => {
    const shell = ["sh", "-ec", `mount --bind client.conf /etc/resolv.conf; ${script}`];
    const child = spawn("nsenter", [`--net=${netns()}`, "unshare", "--mount", ...shell], {
      cwd: cluster.node("node1").dir,
      stdio: ["pipe", "pipe", "inherit"],
    });
    const results: string[] = [];
    const ask = (): unknown => child.stdin.writable && child.stdin.write(`${nextName()}\n`);
    createInterface(child.stdout).on("line", (line) => {
      results.push(line);
      setTimeout(ask, 50);
    });
    ask();
    cleanups.push(() => child.stdin.end());
    return results;
  };

  const expectNoFailure = async (scripts: Record<string, string>, disturb: () => Promise<void>): Promise<void> => {
    const clients = Object.entries(scripts).flatMap(([name, script]) => [
      { name: `${name}, cluster name`, expected: address, results: startClient(script, () => "tasks.web") },
      { name: `${name}, forwarded`, expected: EXTERNAL, results: startClient(script, uncachedName) },
    ]);
    const progress = (): Promise<boolean> => {
      const goals = clients.map(({ results }) => ({ results, count: results.length + 3 }));
      return eventually("more lookups end", 10_000, () =>
        allOf(goals, ({ results, count }) => results.length >= count),
      );
    };
    await progress();
    await disturb();
    await progress();
    const failures = clients.flatMap(({ name, expected, results }) =>
      results.filter((result) => result !== expected).map((result) => `${name}: ${result}`),
    );
    expect([...new Set(failures)]).to.deep.equal([]);
  };

  /** Sends the queries at once. Returns the growing list of the answers. */
  const sendBurst = async (count: number, nextName: () => string): Promise<Buffer[]> => {
    const answers: Buffer[] = [];
    const client = createSocket("udp4", (answer) => answers.push(answer));
    client.bind({ fd: udpSocketIn(netns(), "127.0.0.1", 0, BUFFER_BYTES) });
    cleanups.push(() => client.close());
    for (let i = 0; i < count; i++) await new Promise((sent) => client.send(queryFor(nextName()), 53, SERVER, sent));
    return answers;
  };

  it("loses no query in a restart", () =>
    expectNoFailure({ ...RESOLVERS, ...WITHOUT_RETRY }, () => restart("SIGTERM")));

  // systemd waits for a second.
  it("fails no lookup in a crash", () => expectNoFailure(RESOLVERS, () => restart("SIGKILL", () => sleep(1_000))));

  const standIns = () => spawnSync("pgrep", ["-f", `^[^ ]*node .*stand-in.*${NAME}`], { encoding: "utf8" }).stdout;
  const ABSENCES = {
    async frozen(meanwhile) {
      const agent = cluster.agentPid("node1");
      process.kill(agent, "SIGSTOP");
      await meanwhile().finally(() => process.kill(agent, "SIGCONT"));
    },
    stopped: (meanwhile) => restart("SIGTERM", meanwhile),
    killed: (meanwhile) => restart("SIGKILL", meanwhile),
  };

  for (const [absence, ms] of [
    ["frozen", 120_000],
    ["stopped", 120_000],
    ["killed", 15_000],
  ])
    it(`fails no lookup with default timeouts while the agent is ${absence} for ${ms / 1000} s`, async () => {
      const impatient = (script) => `mount --bind default.conf /etc/resolv.conf; ${script}`;
      await expectNoFailure({ glibc: impatient(RESOLVERS.glibc), musl: impatient(RESOLVERS.musl) }, () =>
        ABSENCES[absence](async () => {
          await sleep(ms);
          expect(standIns()).to.match(/^\d+\n$/);
        }),
      );
      await eventually("the stand-in has ended", 20_000, () => standIns() === "");
    }).timeout(300_000);

  it("keeps policies closed without the agent, and opens what an allowed name resolves to", async () => {
    const node = cluster.node("node1");
    cluster.onHost("node1", "ip", "addr", "add", `${EXTERNAL}/32`, "dev", "lo");
    const flags = "--network app --allow-to allowed.example.test localhost/tools:1 sleep infinity";
    for (const absence of ["frozen", "stopped"]) {
      tsctl(node, ...`run -d --name closed ${flags}`.split(" "));
      const closed = liveContainers(cluster).find(({ pid }) => pid !== container.pid);
      const dig = async (name) =>
        (
          await promisify(execFile)("nsenter", [
            `--net=/proc/${closed.pid}/ns/net`,
            "dig",
            `@${SERVER}`,
            "+time=15",
            name,
          ])
        ).stdout;
      const ping = () => inNetworkOf(closed, "sh", "-c", `ping -c1 -W2 ${EXTERNAL} >/dev/null; echo $?`).trim();
      await ABSENCES[absence](async () => {
        expect(await dig("other.example.test")).to.include("NXDOMAIN");
        expect(ping()).not.to.equal("0");
        expect(await dig("allowed.example.test")).to.include(EXTERNAL);
        expect(ping()).to.equal("0");
      });
      await eventually("it is removed", 30_000, () => tsctl(node, "rm", "-f", "closed"));
    }
  });

  it("fails no lookup if a burst fills the socket", () =>
    expectNoFailure(RESOLVERS, () =>
      restart("SIGTERM", async () => {
        const { holder } = JSON.parse(readFileSync(join(cluster.node("node1").dir, "run/dns-sockets.json"), "utf8"));
        // Neither may read the socket.
        process.kill(holder.pid, "SIGSTOP");
        for (const pid of standIns().match(/\d+/g) ?? []) process.kill(Number(pid), "SIGKILL");
        await sendBurst(8_000, () => "web");
        expect(inNetworkOf(container, "ss", "-ulnm", "src", SERVER), "dropped packets").to.match(/,d[1-9]/);
      }),
    ));

  it("answers while the node's manager is still starting", async () => {
    process.kill(cluster.agentPid("node1"), "SIGTERM");
    await eventually("the agent has ended", 10_000, () => cluster.agentPid("node1") === 0);
    const answers = await sendBurst(1, () => "tasks.web");
    const started = cluster.startAgent("node1");
    const manager = await eventually(
      "the manager has a process",
      30_000,
      () => cluster.managerPid("node1") || undefined,
    );
    process.kill(manager, "SIGSTOP");
    try {
      await eventually("the query has an answer", 5_000, () => answers.length === 1);
      expect(decode(answers[0]!).answers![0]).to.include({ data: address });
    } finally {
      process.kill(manager, "SIGCONT");
      await started;
    }
  });

  it("forwards more waiting queries than may be in flight", async () => {
    let answers: Buffer[] = [];
    await restart("SIGTERM", async () => (answers = await sendBurst(1_000, uncachedName)));
    await eventually("all have an answer", 5_000, () => answers.length === 1_000);
    expect(answers.filter(hasAddress).length).to.equal(1_000);
  });

  it("serves more waiting connections than may be open", async () => {
    const askByTcp = (): Promise<boolean> => {
      const socket = new TcpSocket({ fd: tcpSocketIn(netns(), "127.0.0.1") }).connect(53, SERVER);
      socket.write(framed(queryFor(uncachedName())));
      return once(socket, "data")
        .then(
          ([answer]) => hasAddress(answer.subarray(2)),
          () => false,
        )
        .finally(() => socket.destroy());
    };
    let lookups: Promise<boolean>[] = [];
    await restart("SIGKILL", () => (lookups = Array.from({ length: 300 }, askByTcp)));
    expect((await Promise.all(lookups)).filter(Boolean).length).to.equal(300);
  });
});
