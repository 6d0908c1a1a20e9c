// Tests standalone containers on two hosts, from `tsctl run` to their removal, and networks that are connected and
// disconnected while they run.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { expect } from "chai";
import { udpFrame, vxlanPayload } from "#net/exec/testing/raw-frames.ts";
import { eventually, exec, list, ROOT, refused, tsctl } from "#test-cluster/e2e/fixture.ts";
import { startPing } from "#test-cluster/e2e/ping.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { inNetworkOf, type LiveContainer, liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { type Footprint, footprint } from "#test-cluster/harness/namespaces/footprint.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";

const NAME = "tswrun";
const MARKS = [NAME];

type Ended = { readonly code: number | null; readonly out: string; readonly err: string };

describe("standalone containers", () => {
  let cluster: TestCluster;
  let clean: Footprint;
  const at = (node: string, ...args: string[]) => tsctl(cluster.node(node), ...args);
  const run = (name: string, node: string, ...flags: string[]) =>
    at("node1", "run", "-d", "--name", name, "--node", node, ...flags, "localhost/tools:1", "sleep", "infinity").trim();
  const container = (id: string): LiveContainer => liveContainers(cluster).find((c) => c.taskId === id)!;
  const task = (ref: string) => JSON.parse(at("node1", "inspect", ref))[0];
  const address = (ref: string, network: string): string => {
    const { id } = JSON.parse(at("node1", "network", "inspect", network))[0];
    return task(ref)
      .attachments.find((a: { networkId: string }) => a.networkId === id)
      .ipv4.split("/")[0];
  };
  const links = (id: string): string[] =>
    (JSON.parse(inNetworkOf(container(id), "ip", "-j", "link")) as { ifname: string }[])
      .map((link) => link.ifname)
      .filter((name) => name !== "lo")
      .sort();
  /** Starts tsctl in the background. The caller can interrupt it and gets its exit code. */
  const started = (...args: string[]) => {
    const child = spawn(join(ROOT, "bin/tsctl"), ["--host", `unix:${cluster.node("node1").socket}`, ...args]);
    const output = { out: "", err: "" };
    child.stdout.on("data", (data) => (output.out += data));
    child.stderr.on("data", (data) => (output.err += data));
    const ended = once(child, "close").then(([code]): Ended => ({ code, ...output }));
    return { child, output, ended };
  };

  before(async () => {
    await findCluster(NAME)?.down();
    clean = footprint(MARKS);
    cluster = await createCluster({ name: NAME, number: 66, nodes: 2, images: await usualArchives() });
    // The agents inherit this umask, as on hosts with a strict one.
    const umask = process.umask(0o077);
    await formCluster(cluster, 1).finally(() => process.umask(umask));
    for (const [name, subnet] of [
      ["one", "10.81.0.0/24"],
      ["two", "10.82.0.0/24"],
    ] as const)
      at("node1", "network", "create", "--attachable", "--subnet", subnet, name);
    at("node1", "network", "create", "--subnet", "10.83.0.0/24", "closed");
  });
  after(async () => {
    await cluster?.down();
    expect(footprint(MARKS)).to.deep.equal(clean);
  });

  it("run in the foreground with output and exit code, and leave nothing behind with --rm", async () => {
    const script = "echo out; echo err >&2; hostname; exit 7";
    const { code, out, err } = await started("run", "--rm", "--hostname", "me", "localhost/tools:1", "sh", "-c", script)
      .ended;
    expect({ code, out, err }).to.deep.equal({ code: 7, out: "out\nme\n", err: "err\n" });
    await eventually("it is removed", 10_000, () => list(cluster, "node1", "ps", "-a").length === 0);
    const refusal = await started("run", "--network", "closed", "localhost/tools:1").ended;
    expect(refusal.code).to.equal(125);
    expect(refusal.err).to.include("network closed is not attachable").and.include("--attachable");
  });

  it("have files and mount points for all users, whatever the agent's umask is", () => {
    const read = "cat /etc/hosts /etc/resolv.conf /etc/hostname > /dev/null && ls -d /a/b/c /work/dir";
    const flags = ["--rm", "--user", "1000", "-v", "/usr:/a/b/c:ro", "-w", "/work/dir"];
    expect(at("node1", "run", ...flags, "localhost/tools:1", "sh", "-c", read)).to.equal("/a/b/c\n/work/dir\n");
  });

  it("stop on Ctrl-C", async () => {
    const { child, output, ended } = started(
      "run",
      "--rm",
      "--name",
      "loop",
      "--stop-signal",
      "TERM",
      "localhost/tools:1",
      "sh",
      "-c",
      "trap 'exit 3' TERM; echo ready; while :; do sleep 0.1; done",
    );
    await eventually("the container is ready", 10_000, () => output.out.includes("ready"));
    child.kill("SIGINT");
    expect((await ended).code).to.equal(3);
    await eventually("it is removed", 10_000, () => list(cluster, "node1", "ps", "-a").length === 0);
  });

  it("reach containers on other hosts by name and alias", async () => {
    const a = run("a", "node1", "--network", "one");
    run("b", "node2", "--network", "name=one,alias=bee,ip=10.81.0.50");
    expect(refused(cluster, "node1", "run", "-d", "--name", "a", "localhost/tools:1")).to.include(
      `container a already exists (${a})`,
    );
    expect(list(cluster, "node1", "ps").map((row) => [row.Names, row.Node])).to.have.deep.members([
      ["a", "node1"],
      ["b", "node2"],
    ]);
    for (const name of ["b", "bee", "10.81.0.50"])
      await eventually(`a reaches ${name}`, 5_000, () => exec(cluster, "a", "ping", "-c", "1", "-W", "1", name));
    exec(cluster, "b", "ping", "-c", "1", "-W", "1", "a");
  });

  it("can't inject packets into other overlay networks or reach the managers", async () => {
    run("victim", "node2", "--network", "two");
    run("friend", "node1", "--network", "two");
    const [{ vni }] = JSON.parse(at("node1", "network", "inspect", "two"));
    const [{ mac }] = task("victim").attachments;
    const to = address("victim", "two");
    const manager = cluster.node("node1").ipv4;
    const victim = spawn("nsenter", [
      `--net=/proc/${container(task("victim").id).pid}/ns/net`,
      ...[process.execPath, "-e"],
      `require("dgram").createSocket("udp4").on("message", (d) => console.log(String(d))).bind(9999, () => console.log("ready"))`,
    ]);
    let received = "";
    victim.stdout.on("data", (data) => (received += data));
    const send = (from: string, address: string, port: number, data: Uint8Array): void => {
      const bytes = `Buffer.from("${Buffer.from(data).toString("hex")}", "hex")`;
      const script = `require("dgram").createSocket("udp4").send(${bytes}, ${port}, "${address}", () => process.exit())`;
      inNetworkOf(container(task(from).id), process.execPath, "-e", script);
    };
    try {
      await eventually("the victim listens", 5_000, () => received === "ready\n");
      const ends = { fromMac: "02:42:00:00:00:99", toMac: mac, from: "10.82.0.99", to };
      for (const node of ["node1", "node2"])
        send("a", cluster.node(node).ipv4, 4789, vxlanPayload(vni, udpFrame(ends, 9999, "injected")));
      await eventually("the victim receives packets from its own network", 5_000, () => {
        send("friend", to, 9999, Buffer.from("friend"));
        return received.includes("friend");
      });
      expect(received).not.to.include("injected");
    } finally {
      victim.kill();
    }
    const ask = [
      "curl",
      "-sk",
      "-m",
      "2",
      "-o",
      "/dev/null",
      "-w",
      "%{http_code}",
      `https://${manager}:2377/`,
    ] as const;
    expect(cluster.onHost("node2", ...ask)).to.equal("415");
    for (const name of ["a", "b"]) expect(() => exec(cluster, name, ...ask), name).to.throw();
    at("node1", "rm", "-f", "victim", "friend");
  });

  it("keep their connections while networks are connected and disconnected", async () => {
    const a = task("a").id;
    const server = inNetworkServer(container(task("b").id));
    const talk = startTalk(container(a), "10.81.0.50");
    const pings = await startPing(container(a), "10.81.0.50");
    try {
      await eventually("the connection carries data", 5_000, () => talk.echoed() > 0);

      at("node1", "network", "connect", "--alias", "ay", "two", "a");
      expect(links(a)).to.deep.equal(["eth0", "eth1"]);
      expect(exec(cluster, "a", "cat", "/etc/hosts")).to.include(`${address("a", "two")}\t${a.slice(0, 12)}`);
      at("node1", "network", "connect", "two", "b");
      for (const name of ["a.two", "ay"])
        await eventually(`b reaches ${name}`, 5_000, () => exec(cluster, "b", "ping", "-c", "1", "-W", "1", name));
      expect(exec(cluster, "b", "dig", "+short", "ay").trim()).to.equal(address("a", "two"));

      at("node1", "network", "disconnect", "two", "a");
      expect(links(a)).to.deep.equal(["eth0"]);
      expect(exec(cluster, "a", "cat", "/etc/hosts")).not.to.include("10.82.0.");
      await eventually(
        "its name no longer resolves",
        5_000,
        () => exec(cluster, "b", "dig", "+short", "ay").trim() === "",
      );

      const before = talk.echoed();
      await eventually("the connection still carries data", 5_000, () => talk.echoed() > before);
    } finally {
      const failed = talk.stop();
      server.kill();
      const lost = await pings.stop();
      expect(failed).to.equal(undefined);
      expect(lost).to.deep.equal([]);
    }
  });

  it("keep their interface names when an earlier interface is removed", async () => {
    const a = task("a").id;
    at("node1", "network", "connect", "two", "a");
    at("node1", "network", "disconnect", "one", "a");
    expect(links(a)).to.deep.equal(["eth1"]);
    await eventually("a reaches b over the other network", 5_000, () =>
      exec(cluster, "a", "ping", "-c", "1", "-W", "1", "b"),
    );
    at("node1", "network", "connect", "one", "a");
    expect(links(a)).to.deep.equal(["eth0", "eth1"]);
    at("node1", "network", "disconnect", "two", "a");
    expect(links(a)).to.deep.equal(["eth0"]);
  });

  it("connect a single task of a service to another network", async () => {
    at(
      "node1",
      "service",
      "create",
      "-d",
      "--drain-timeout",
      "0s",
      "--name",
      "web",
      "--network",
      "two",
      "--replicas",
      "2",
      "localhost/web:1",
    );
    at(
      "node1",
      "service",
      "create",
      "-d",
      "--name",
      "lone",
      "--network",
      "closed",
      "localhost/tools:1",
      "sleep",
      "infinity",
    );
    await eventually(
      "three tasks run",
      20_000,
      () => list(cluster, "node1", "ps", "--filter", "is-task=true", "--filter", "status=running").length === 3,
    );
    at("node1", "network", "connect", "two", "lone.1");
    const { spec, id } = task("lone.1");
    expect(spec.networks).to.have.length(1);
    const answers = () =>
      exec(cluster, "lone.1", "sh", "-ec", "for i in $(seq 20); do curl -fs -m 5 http://web/; done").trim().split("\n");
    expect(answers()).to.have.length(20);
    // A node adds further backends to a virtual IP up to a second late, see delayed-backends.ts.
    await eventually(
      "both replicas answer",
      5_000,
      () => new Set(answers().map((line) => line.split(" ")[0])).size === 2,
    );
    at("node1", "network", "connect", "two", "a");
    await eventually("lone.1 is reachable by name", 5_000, () =>
      exec(cluster, "a", "ping", "-c", "1", "-W", "1", "lone.1"),
    );
    await sleep(1_000);
    expect(task("lone.1").id).to.equal(id);
    at("node1", "network", "disconnect", "two", "lone.1");
    expect(links(id)).to.have.length(1);
    at("node1", "service", "rm", "--detach", "web", "lone");
  });

  it("fail on the host network with the name of the process that uses their port", async () => {
    const listener = spawn("nsenter", [
      `--net=/run/netns/${cluster.node("node1").netns}`,
      ...["/usr/bin/perl", "-MIO::Socket::INET", "-e"],
      "my $s = IO::Socket::INET->new(LocalPort => 8099, Listen => 1) or die; sleep",
    ]);
    try {
      await eventually("the port is in use", 5_000, () => cluster.onHost("node1", "ss", "-ltn").includes(":8099 "));
      const { code, err } = await started("run", "--network", "host", "-p", "8099:8099", "localhost/tools:1").ended;
      expect(code).to.equal(125);
      expect(err).to.match(/port 8099\/tcp of this host is in use by perl \(pid \d+\)/);
    } finally {
      listener.kill();
    }
  });

  it("`net doctor` reports differences, their repair, and nodes that can't be examined", async () => {
    const healthy = await started("net", "doctor").ended;
    for (const node of ["node1", "node2"])
      expect(healthy.out).to.match(new RegExp(`^${node}: no differences \\(\\d+ objects checked\\)$`, "m"));
    expect(healthy.code).to.equal(0);
    const watching = started("net", "doctor", "--watch");
    try {
      cluster.onHost("node2", "nft", "flush", "ruleset");
      await eventually("the flushed table is reported", 10_000, () =>
        /node2: \S+ .*(missing|differs).*: repaired/.test(watching.output.out),
      );
    } finally {
      watching.child.kill("SIGINT");
    }
    expect((await watching.ended).out).not.to.include("node1:");
    const repaired = await started("net", "doctor", "--node", "node2").ended;
    expect(repaired.out)
      .to.match(/^node2: no differences/)
      .and.include("recently repaired:");
    expect(repaired.code).to.equal(0);
    expect(cluster.onHost("node2", "nft", "list", "tables")).to.include("tswarm");
    exec(cluster, "a", "ping", "-c", "1", "-W", "1", "b");

    cluster.setLink("node2", false);
    const cut = await started("net", "doctor").ended;
    cluster.setLink("node2", true);
    expect(cut.out).to.match(/^node1: no differences.*\nnode2: not examined: /);
    expect(cut.code).to.equal(1);
    await eventually("node2 can be examined again", 30_000, () => at("node1", "net", "doctor", "--node", "node2"));
  });

  it("and the nodes are measured", async () => {
    const busy = "ping -q -i 0.2 127.0.0.1 >/dev/null & while :; do :; done";
    const flags = ["--node", "node2", "--network", "one", "--memory", "64m"];
    at("node1", "run", "-d", "--name", "busy", ...flags, "localhost/tools:1", "sh", "-c", busy);
    const stats = (...args: string[]) => list(cluster, "node1", ...args, "--no-stream");
    const [row] = stats("stats", "busy");
    expect(row).to.include({ Name: "busy", Node: "node2", PIDs: 2 });
    expect(row!.MemUsage).to.match(/[1-9].* \/ 64MiB$/);
    expect(Number.parseFloat(row!.CPUPerc!)).to.be.greaterThan(5);
    expect(stats("stats", "--filter", "node=node1").map(({ Name }) => Name)).not.to.include("busy");
    expect(stats("node", "stats").map(({ Name }) => Name)).to.deep.equal(["node1", "node2"]);
    at("node1", "rm", "-f", "busy");
  });

  it("`net flows` shows who talks to whom across nodes, and what fails", async () => {
    const format = "{{.From}} > {{.To}}:{{.Port}} on {{.Network}}: {{.Connections}}, {{.Failed}}, {{.Sent}}";
    at("node1", "run", "-d", "--name", "server", "--node", "node2", "--network", "one", "localhost/web:1");
    const watching = started("net", "flows", "--from", "a", "--follow", "--format", format);
    try {
      // The nodes begin to count when the command has reached them.
      await eventually("connections are counted", 20_000, () => {
        exec(cluster, "a", "curl", "-s", "-o", "/dev/null", "http://server/");
        exec(cluster, "a", "sh", "-c", "curl -s http://server:81/ || true");
        const { out } = watching.output;
        return (
          /^a > server:80\/tcp on one: [1-9]\d*, -, \d+/m.test(out) &&
          /^a > server:81\/tcp on one: 0, \d+ refused, 0B/m.test(out)
        );
      });
    } finally {
      watching.child.kill("SIGINT");
      at("node1", "rm", "-f", "server");
    }
    expect((await watching.ended).err).to.equal("");
  });

  it("continue while their agent is restarted with metrics, which include those of its manager", async () => {
    process.kill(cluster.agentPid("node1"), "SIGTERM");
    await eventually("the agent has ended", 20_000, () => cluster.agentPid("node1") === 0);
    await cluster.startAgent("node1", "--metrics-addr=127.0.0.1:9323");
    const metrics = await eventually("the manager leads, and node2 is connected", 30_000, () => {
      const text = cluster.onHost("node1", "curl", "-s", "http://127.0.0.1:9323/metrics");
      return text.includes("\ntswarm_cluster_sessions 2\n") && text;
    });
    expect(metrics.split("\n")).to.include.members([
      "tswarm_node_connected 1",
      "tswarm_manager_up 1",
      "tswarm_raft_leader 1",
      'tswarm_cluster_nodes{state="ready"} 2',
    ]);
    expect(metrics).to.match(/^tswarm_raft_sync_duration_seconds_count [1-9]/m);
    expect(metrics).to.match(/^tswarm_leader_loop_pass_duration_seconds_count [1-9]/m);
  });

  it("are privileged or have devices only if the cluster allows it", async () => {
    const tools = ["localhost/tools:1", "sh", "-c"];
    const refusal = refused(cluster, "node1", "run", "--rm", "--device", "/dev/net/tun", ...tools, "true");
    expect(refusal).to.include("--device: ").and.include("tsctl cluster update --allow-privileged");
    expect(refused(cluster, "node1", "service", "create", "--privileged", ...tools, "true")).to.include(
      "--privileged: ",
    );
    at("node1", "cluster", "update", "--allow-privileged");
    const opened = at("node1", "run", "--rm", "--device", "/dev/net/tun", ...tools, ": </dev/net/tun && echo opened");
    expect(opened).to.equal("opened\n");
    const filter = at("node1", "run", "--rm", "--privileged", ...tools, "grep Seccomp: /proc/self/status");
    expect(filter).to.equal("Seccomp:\t0\n");
    at("node1", "service", "create", "-d", "--name", "scan", "--device", "/dev/nothing", ...tools, "sleep 1000");
    await eventually("the task is rejected with the reason", 30_000, () =>
      expect(at("node1", "service", "ps", "--no-trunc", "scan")).to.match(
        /Rejected .*\/dev\/nothing does not exist on this node/,
      ),
    );
    expect(refused(cluster, "node1", "cluster", "update", "--allow-privileged=false")).to.include(": scan.");
    at("node1", "service", "rm", "scan");
    await eventually("the setting can be turned off", 30_000, () =>
      at("node1", "cluster", "update", "--allow-privileged=false"),
    );
  });

  it("of services get the generic resources that they reserve", async () => {
    process.kill(cluster.agentPid("node2"), "SIGTERM");
    await eventually("the agent has ended", 30_000, () => expect(cluster.agentPid("node2")).to.equal(0));
    await cluster.startAgent("node2", "--node-generic-resource=gpu=UUID1", "--node-generic-resource=gpu=UUID2");
    const sleeping = ["--generic-resource", "gpu=1", "localhost/tools:1", "sleep", "infinity"];
    at("node1", "service", "create", "-d", "--name", "train", "--replicas", "3", ...sleeping);
    const tasks = () => list(cluster, "node1", "service", "ps", "--no-trunc", "train");
    const running = await eventually("two tasks run on the node, and the third one waits", 30_000, () => {
      const found = tasks();
      expect(found.map((task) => task.Error).join()).to.include("1 gpu requested, at most 0 free");
      const started = found.filter(({ CurrentState }) => CurrentState!.startsWith("Running"));
      return started.length === 2 && started;
    });
    const variables = running.map(({ Name }) => exec(cluster, Name!, "sh", "-c", "echo $DOCKER_RESOURCE_GPU").trim());
    expect(variables.toSorted()).to.deep.equal(["UUID1", "UUID2"]);
    expect(at("node1", "node", "inspect", "--pretty", "node2")).to.include("gpu=UUID1,UUID2 (0 free)");
    at("node1", "service", "rm", "train");
  });

  it("are stopped and removed", async () => {
    expect(refused(cluster, "node1", "rm", "a")).to.include("a has not ended");
    expect(at("node1", "stop", "a")).to.equal("a\n");
    expect(list(cluster, "node1", "ps", "-a").find((row) => row.Names === "a")!.Status).to.match(/^Exited \(\d+\)/);
    const left = list(cluster, "node1", "ps", "-aq", "--filter", "is-task=false").length;
    expect(left).to.be.greaterThan(1);
    at("node1", "rm", "-f", ...list(cluster, "node1", "ps", "-a", "--filter", "is-task=false").map((row) => row.ID!));
    expect(list(cluster, "node1", "ps", "-a", "--filter", "is-task=false")).to.deep.equal([]);
    for (const name of ["one", "two", "closed"])
      await eventually(`network ${name} is unused and removed`, 10_000, () => at("node1", "network", "rm", name));
  });
});

const PORT = 7_007;

/** Starts an echo server in the container's network. */
const inNetworkServer = (container: LiveContainer) =>
  spawn("nsenter", [
    `--net=/proc/${container.pid}/ns/net`,
    process.execPath,
    "-e",
    `require("node:net").createServer((s) => s.pipe(s)).listen(${PORT})`,
  ]);

/** Opens a connection that sends a byte twenty times a second. */
const startTalk = (container: LiveContainer, to: string) => {
  const script = `
    const connect = () => {
      const socket = require("node:net").connect(${PORT}, "${to}", () => setInterval(() => socket.write("x"), 50));
      socket.on("error", (e) => e.code === "ECONNREFUSED" ? setTimeout(connect, 50) : (console.error(e.code), process.exit(1)));
      socket.on("data", (data) => process.stdout.write(data));
    };
    connect();`;
  const child = spawn("nsenter", [`--net=/proc/${container.pid}/ns/net`, process.execPath, "-e", script]);
  let echoed = 0;
  let failed: string | undefined;
  child.stdout.on("data", (data: Buffer) => (echoed += data.length));
  child.stderr.on("data", (data: Buffer) => (failed = data.toString()));
  return {
    echoed: () => echoed,
    /** Ends the connection. Returns the error if it failed before. */
    stop: () => {
      child.kill();
      return failed;
    },
  };
};
