// Nodes avoid the backends of a lost host on their own. No manager runs, and node2 and node3 have a task each.
import { spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { eventually, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { APP } from "#test-cluster/harness/routes/app/container.ts";
import { endAgent, proxyPids } from "#test-cluster/harness/routes/visitor.ts";

const ON_WORKERS = ["--mode=global", "--constraint=node.role==worker"];
const REQUESTS = 20;
/** Pings between containers also find a lost host, but only after 10 s. */
const WAIT_MS = 8_000;
/** Several times as long as a suspicion takes. */
const QUIET_MS = 3_000;

describe("lost peers", () => {
  let cluster: TestCluster;
  let vip: string;
  let inTask: string[];
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const linesOf = ([command, ...args]: string[]): string[] =>
    cluster
      .onHost("node2", command!, ...args)
      .trim()
      .split("\n");
  /** Throws if a request fails. The proxy would try another task only after 1.2 s. */
  const tasksAt = (prefix: string[], url: string, ...flags: string[]): number => {
    const curl = ["curl", "-fsSm1", "--fail-early", "-H", "Connection: close", ...flags];
    return new Set(linesOf([...prefix, ...curl, ...Array(REQUESTS).fill(url)]).map((line) => line.split(" ")[0])).size;
  };
  const usesTasks = (count: number, ms = WAIT_MS): Promise<unknown> =>
    eventually(`node2 uses ${count} tasks`, ms, () => {
      const { ipv4 } = cluster.node("node2");
      return (
        expect({
          dns: linesOf([...inTask, "dig", "+short", "@127.0.0.11", "tasks.web"]).length,
          vip: tasksAt(inTask, `http://${vip}/`),
          port: tasksAt([], `http://${ipv4}:8080/`),
          route: tasksAt([], "https://web.test/", "-k", "--resolve", `web.test:443:${ipv4}`),
        }).to.deep.equal({ dns: count, vip: count, port: count, route: count }) !== undefined
      );
    });
  const metric = (name: string): number => {
    const socket = `${cluster.node("node2").dir}/run/metrics/metrics.sock`;
    const lines = linesOf(["curl", "-s", "--unix-socket", socket, "http://node/metrics"]);
    return Number(lines.find((line) => line.startsWith(`${name} `))!.split(" ")[1]);
  };
  const suspicions = (): number => metric("tswarm_network_peer_suspicions_total");
  const filterNode3 = (rule: string): void => {
    const table = `table inet test { chain input { type filter hook input priority 0; ${rule}; }; }`;
    cluster.onHost("node3", "nft", `add table inet test; delete table inet test; ${table}`);
  };
  const loseAndRestore = async (): Promise<void> => {
    cluster.setLink("node3", false);
    await usesTasks(1);
    expect(metric('tswarm_network_peers{state="suspected"}')).to.equal(1);
    cluster.setLink("node3", true);
    await usesTasks(2);
  };

  before(async () => {
    cluster = await startCluster("tswpeers", 20, 3, 1);
    at("network", "create", "--driver=overlay", "net");
    const flags = [...ON_WORKERS, "--network=net"];
    at("service", "create", "--name=web", ...flags, "-p", "8080:80", "-p", "web.test:80/https", "localhost/web:1");
    vip = JSON.parse(at("service", "inspect", "web"))[0].vips[0].ipv4.split("/")[0];
    inTask = ["nsenter", `--net=/proc/${liveContainers(cluster).find(({ node }) => node === "node2")!.pid}/ns/net`];
    await usesTasks(2, 30_000);
    await endAgent(cluster, "node1", "KILL");
  });
  after(() => cluster?.down());

  it("are not those whose agent restarts, also with packet loss and a watcher that stalls", async () => {
    filterNode3("numgen random mod 10 0 drop");
    await endAgent(cluster, "node3", "KILL");
    await sleep(QUIET_MS);
    for (const signal of ["-STOP", "-CONT"]) {
      cluster.onHost("node2", "kill", signal, String(cluster.agentPid("node2")));
      await sleep(QUIET_MS);
    }
    await cluster.startAgent("node3");
    filterNode3("accept");
    expect(suspicions()).to.equal(0);
  });

  it("get no requests by name, virtual IP, published port or route until they are back", async () => {
    await loseAndRestore();
    const log = readFileSync(`${cluster.node("node2").dir}/agent.log`, "utf8");
    expect(log).to.match(/nodes stopped answering pings.*192\.168\.20\.3/);
  });

  it("are also noticed behind a firewall that drops pings, which is no loss itself", async () => {
    const before = suspicions();
    filterNode3("icmp type echo-request drop");
    await sleep(QUIET_MS);
    expect(suspicions()).to.equal(before);
    await loseAndRestore();
  });

  it("are also noticed by an agent that has started without managers", async () => {
    await endAgent(cluster, "node2", "TERM");
    await cluster.startAgent("node2");
    await sleep(QUIET_MS);
    await loseAndRestore();
  });

  it("keep their connections from the proxy until a manager declares them down", async () => {
    const inProxy = ["nsenter", `--net=/proc/${proxyPids(cluster, "node2")[0]}/ns/net`];
    const toTasks = (): number =>
      linesOf([...inProxy, "ss", "-Htn", "state", "established", "dport = 8000"]).filter(Boolean).length;
    await cluster.startAgent("node1");
    await eventually("the manager leads", 30_000, () => at("node", "ls"));
    at("service", "create", "--name=app", ...ON_WORKERS, "-p", "app.test:8000/https", ...APP);
    const curl = ["curl", "-fsk", "-m120", "--resolve", `app.test:443:${cluster.node("node2").ipv4}`];
    const task = (): string => JSON.parse(linesOf([...curl, "https://app.test/"])[0]!).task;
    await eventually("both tasks answer", 30_000, () => new Set([task(), task()]).size === 2);
    await eventually("the proxy is idle", 20_000, () => toTasks() === 0);
    const [command, ...args] = cluster.command("node2", ...(curl as [string]), "https://app.test/stream");
    const streams = [1, 2].map(() => spawn(command!, args, { stdio: "ignore" }));
    const running = (): number => streams.filter(({ exitCode }) => exitCode === null).length;
    try {
      await eventually("each task has a stream", 10_000, () => toTasks() === 2);
      cluster.setLink("node3", false);
      // Keepalive would end it after 25 s.
      await eventually("one stream has ended", 20_000, () => running() === 1);
      expect(at("node", "ls")).to.match(/node3.*down/i);
      expect(toTasks()).to.equal(1);
    } finally {
      for (const stream of streams) stream.kill();
    }
  });
});
