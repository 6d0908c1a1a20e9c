// Deploys the examples of deploy/stacks/ and uses them.
import { spawn } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { splitCommand } from "#specs/quantities.ts";
import { eventually, exec, list, ROOT, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { testImages } from "#test-cluster/harness/images/images.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { loadImages } from "#test-cluster/harness/namespaces/form.ts";
import { cgroupRoots, run } from "#test-cluster/harness/namespaces/system.ts";

const NUMBER = 78;
const LAN = `192.168.${NUMBER}`;

/** The files, and the variables that they need here. */
const STACKS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  demo: {},
  database: {},
  queue: {},
  monitoring: { INTERVAL: "1s", RUN_DIR: "/var/lib/tswarm-test/examples/{{.Node.Hostname}}/run" },
  nats: {},
  appliance: { SUBNET: `${LAN}.0/24`, ADDRESS: `${LAN}.50` },
};

describe("example stacks", () => {
  let cluster: TestCluster;
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);

  /** Runs a command such as `stack deploy` with the file of the example. */
  const stack = (name: string, ...command: string[]): string => {
    const file = join(ROOT, `deploy/stacks/${name}.yaml`);
    const host = `unix:${cluster.node("node1").socket}`;
    const env = { ...process.env, ...STACKS[name] };
    return run(join(ROOT, "bin/tsctl"), ["--host", host, "stack", ...command, "-c", file, name], { env });
  };

  /** Waits until all services run. */
  const allRun = (): void =>
    void at("service", "wait", "-q", ...list(cluster, "node1", "service", "ls").map(({ Name }) => Name!));

  before(async () => {
    cluster = await startCluster("examples", NUMBER, 2, 1, ["--dispatcher-heartbeat", "2s"], { hasDefaults: true });
    loadImages(cluster, [testImages.find(({ name }) => name === "localhost/prometheus:1")!.archive]);
    run("ip", ["-n", cluster.layout.switchNetns, "addr", "add", `${LAN}.254/24`, "dev", "br0"]);
    // Prometheus stays on node1, because the tests stop the agent of node2.
    at("node", "update", "--availability", "pause", "node2");
    stack("monitoring", "deploy", "--detach");
    at("service", "wait", "-q", "monitoring_prometheus");
    at("node", "update", "--availability", "active", "node2");
    for (const name of Object.keys(STACKS)) stack(name, "deploy", "--detach");
    allRun();
  });
  after(() => cluster?.down());

  it("don't change when they are deployed again", () => {
    for (const name of Object.keys(STACKS)) expect(stack(name, "plan"), name).to.equal("No changes\n");
  });

  /** The answer to a request from the LAN. */
  const fromLan = (url: string): string =>
    run("ip", ["netns", "exec", cluster.layout.switchNetns, "curl", "-sm5", url]);

  it("web with a cache", () => {
    expect(exec(cluster, "demo_client.1", "curl", "-s", "http://web/")).to.match(/^\w+ 1 /);
    expect(exec(cluster, "demo_client.1", "sh", "-c", "echo PING | nc -w1 cache 6379")).to.contain("+PONG");
  });

  it("a web application that starts after the migration of its database", () => {
    expect(exec(cluster, "database_db.1", "redis-cli", "GET", "schema")).to.equal("1\n");
    expect(fromLan(`http://${LAN}.1:8080/`)).to.match(/^\w+ 1 /);
  });

  it("a queue with workers", async () => {
    exec(cluster, "queue_queue.1", "redis-cli", "RPUSH", "waiting", "one", "two");
    await eventually("the jobs are done", 20_000, () => {
      const logs = at("service", "logs", "--raw", "queue_worker");
      return logs.includes("done: one") && logs.includes("done: two");
    });
  });

  it("monitoring of all nodes, with an alert for each fault", async () => {
    const prometheus = "http://127.0.0.1:9090/api/v1";
    const ask = (path: string) => JSON.parse(cluster.onHost("node1", "curl", "-sm5", `${prometheus}/${path}`)).data;
    const alerts = (): string[] =>
      ask("alerts").alerts.map(({ labels }: { labels: Record<string, string> }) => labels.alertname);
    const fires = (alert: string) => eventually(`${alert} fires`, 30_000, () => alerts().includes(alert));
    const whileStopped = async (pid: number, expected: readonly string[]) => {
      process.kill(pid, "SIGSTOP");
      try {
        for (const alert of expected) await fires(alert);
      } finally {
        process.kill(pid, "SIGCONT");
      }
    };
    const targets = () => ask("targets").activeTargets.filter(({ health }: { health: string }) => health === "up");
    exec(cluster, "monitoring_prometheus.1", "promtool", "check", "config", "/etc/prometheus/prometheus.yaml");
    const socket = join(cluster.node("node1").dir, "run/metrics/metrics.sock");
    const metrics = run("curl", ["-s", "--unix-socket", socket, "http://node/metrics"]);
    expect(metrics).to.contain("tswarm_raft_leader");
    const host = `unix:${cluster.node("node1").socket}`;
    const check = ["--host", host, "exec", "-i", "monitoring_prometheus.1", "promtool", "check", "metrics"];
    expect(run(join(ROOT, "bin/tsctl"), check, { input: metrics, stdio: "pipe" })).to.equal("");
    // The page that the stack file names, with a script from another package.
    const page = /http:\/\/127\S+/.exec(readFileSync(join(ROOT, "deploy/stacks/monitoring.yaml"), "utf8"))![0];
    expect(cluster.onHost("node1", "curl", "-fsm5", page)).to.contain("TswarmNoLeader");
    cluster.onHost("node1", "curl", "-fsm5", new URL("static/jquery/jquery.min.js", page).href);
    await eventually("both nodes are scraped", 30_000, () => targets().length === 2);
    await eventually("there are no alerts", 30_000, () => alerts().length === 0);

    at("service", "create", "-d", "--name", "nowhere", "--constraint", "node.labels.a==b", "localhost/web:1");
    await fires("TswarmTasksPending");
    await fires("TswarmSomethingWrong");
    // While nothing changes. A change of the agent's own in the same moment would write the rules again, and count nothing.
    cluster.onHost("node2", "nft", "flush", "ruleset");
    await fires("TswarmNetworkChangedByOthers");
    const other = spawn("ip", ["netns", "exec", cluster.node("node2").netns, "iperf3", "-s", "-p", "8099"]);
    at("service", "create", "-d", "--name", "taken", "-p", "8099:80", "localhost/web:1");
    await fires("TswarmPublishedPortTaken");
    other.kill();
    exec(cluster, "demo_client.1", "sh", "-c", "for i in 1 2 3 4 5 6 7 8; do nslookup $i.example || true; done");
    await fires("TswarmDnsFailing");
    // No room for another container.
    const limits = cgroupRoots().map((root) => join(root, cluster.node("node2").cgroup, "containers/pids.max"));
    const limit = limits.find(existsSync)!;
    writeFileSync(limit, "20");
    await fires("TswarmNodeDegraded");
    writeFileSync(limit, "max");
    await whileStopped(cluster.managerPid("node1"), ["TswarmManagerDown", "TswarmNoLeader"]);
    await whileStopped(cluster.agentPid("node2"), ["TswarmAgentDown", "TswarmNodeDown"]);
    at("service", "rm", "nowhere", "taken");
    // The tasks of node2 were replaced.
    allRun();
  });

  describe("NATS servers", () => {
    const SERVER = "nats://127.0.0.1:4222";
    const isConnected = (): boolean => at("cluster", "status").includes("(connected)");
    const stored = (): string[] => {
      const script = join(ROOT, "test-cluster/e2e/workloads/print-stream.ts");
      return cluster.onHost("node1", process.execPath, script, SERVER, "tswarm-default").trim().split("\n");
    };
    const format = "tswarm.{{.Type}}.{{.Action}} {{.Actor.Attributes.name}}";
    const happened = (): string[] => at("events", "--since", "1h", "--format", format).trim().split("\n");
    const allAreStored = () => eventually("all events are stored", 30_000, () => stored().join() === happened().join());

    before(async () => {
      at("cluster", "update", "--event-bus", SERVER);
      await allAreStored();
    });
    after(() => void at("cluster", "update", "--event-bus", "none"));

    it("pass failures on to the example that posts them to a webhook", async () => {
      const printPosts = `http.createServer((post, answer) => post.on("data", (data) => process.stdout.write(data))
        .on("end", () => answer.end())).listen(8098)`;
      const start = (...args: string[]) => {
        const [program, ...rest] = cluster.command("node1", process.execPath, ...args);
        return spawn(program!, rest, { stdio: ["ignore", "pipe", "inherit"] });
      };
      const webhook = start("-e", printPosts);
      const example = start(join(ROOT, "deploy/examples/webhook.mjs"), SERVER, "http://127.0.0.1:8098/");
      let posted = "";
      webhook.stdout.on("data", (data) => (posted += data));
      try {
        // It fails again and again, also after the example has connected.
        at("service", "create", "-d", "--name", "bad", "--restart-delay", "1s", "localhost/tools:1", "false");
        const text = '{"text":"tswarm.task.die bad.1: non-zero exit (1)"';
        await eventually("a failure is posted", 20_000, () => posted.includes(text));
        expect(posted).to.not.contain("service.create");
      } finally {
        for (const child of [example, webhook]) child.kill();
        at("service", "rm", "bad");
      }
    });

    it("store each event of the cluster once, while their answers are cut off", async () => {
      const chain = "chain input { type filter hook input priority 200; tcp sport 4222 drop; }";
      cluster.onHost("node1", "nft", `table inet cut { ${chain}; }`);
      try {
        at("service", "scale", "queue_worker=3");
        await eventually("the cut is noticed", 20_000, () => !isConnected());
      } finally {
        cluster.onHost("node1", "nft", "delete table inet cut");
      }
      await allAreStored();
    });

    it("store each event of the cluster once, while one of them fails", async () => {
      expect(list(cluster, "node1", "volume", "ls").map(({ Name }) => Name)).to.include("nats_data1");
      at("service", "scale", "-d", "queue_worker=4");
      exec(cluster, "nats_nats.1", "kill", "1");
      at("service", "scale", "queue_worker=1");
      await allAreStored();
    });
  });

  it("an appliance with an address of the LAN", () => {
    expect(fromLan(`http://${LAN}.50/`)).to.contain(`1 ${LAN}.254`);
  });

  it("the first steps with the example cluster", async () => {
    // They use the same port and parent interface.
    at("stack", "rm", "database", "appliance");
    const [section] = readFileSync(join(ROOT, "docs/example-cluster.md"), "utf8")
      .split("## First steps")[1]!
      .split("\n## ");
    const commands = [...section!.matchAll(/^tsctl (?!dashboard)([^#\n]+)/gm)].map(([, command]) => command!.trim());
    expect(commands).to.have.length.above(15);
    for (const command of commands) {
      const quick = command
        .replace(/^service (create|scale|update)/, "$& --detach")
        .replace("web=30", "web=7")
        .replace(" -f ", " ")
        .replace(/backup\.key|cluster\.backup/g, (name) => join(cluster.layout.dir, name));
      // Commands fail until the tasks of earlier ones run.
      await eventually(command, 60_000, () => at(...splitCommand(quick)!) !== undefined);
    }
  });
});
