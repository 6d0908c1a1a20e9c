// `net capture`, `port-forward` and `debug` while tasks, nodes and leaders change.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { expect } from "chai";
import { credentialOf } from "#base/node/credential.ts";
import { ControlDefinition } from "#proto/gen/control.ts";
import { exchange, killBackground, localPort, startTsctl } from "#test-cluster/e2e/background-tsctl.ts";
import { eventually, list, ROOT, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { connect as connectAgent } from "#tsctl/connection/client.ts";

const SERVERS = `ping -c 1 127.0.0.9
socat -u OPEN:/dev/zero TCP-LISTEN:7001,fork &
exec socat -t 60 TCP-LISTEN:7000,fork EXEC:hostname`;

describe("inspecting traffic during changes", () => {
  let cluster: TestCluster;
  const at = (line: string, ...args: string[]) => tsctl(cluster.node("node1"), ...line.split(" "), ...args);
  const start = (line: string, node = "node1") => startTsctl(cluster.node(node).socket, line.split(" "));
  const hostname = (port: number) =>
    eventually("an answer", 15_000, async () => String(await exchange(port, "")) || false);

  before(async function () {
    this.timeout(120_000);
    cluster = await startCluster("tswinspect", 247, 4, 3);
    at("network create --driver overlay --attachable seen");
    at("service create --name app --network seen --constraint node.hostname==node4 localhost/tools:1 sh -c", SERVERS);
    at("run -d --name box --network seen localhost/tools:1 sleep infinity");
  });
  afterEach(killBackground);
  after(() => cluster?.down());

  it("refuses workers and viewers", async () => {
    for (const line of ["net capture app", "port-forward app :7000", "debug app true"])
      await start(line, "node4").printed(/only managers can run this command/);
    const connection = await connectAgent({ host: `unix:${cluster.node("node1").socket}` });
    const token = tsctl(cluster.node("node1"), "user", "create", "any", "--role", "viewer").trim();
    const viewer = connection.client(ControlDefinition, credentialOf(token));
    const none = async function* () {};
    const calls = [
      viewer.capture(none()).next(),
      viewer.tunnel(none()).next(),
      viewer.debug({ ref: "app", image: "", command: [], capAdd: [], tty: false }),
    ];
    const codes = await Promise.all(calls.map((call) => call.catch(({ code }) => code)));
    connection.close();
    expect(codes).to.deep.equal(["forbidden", "forbidden", "forbidden"]);
  });

  it("passes a single packet to a live tshark", async () => {
    const line = `"$0" --host "$1" net capture box -w - --duration 1m icmp | tshark -nl -i - -T fields -e frame.interface_name`;
    const pipeline = spawn("sh", ["-c", line, join(ROOT, "bin/tsctl"), cluster.node("node1").socket], {
      detached: true,
    });
    let text = "";
    for (const output of [pipeline.stdout, pipeline.stderr]) output.on("data", (data) => (text += data));
    try {
      await eventually("the capture runs", 5_000, () => text.includes("capturing container box"));
      at("exec box ping -c 1 127.0.0.1");
      await eventually("tshark prints it", 5_000, () => text.includes("box/lo"));
    } finally {
      process.kill(-pipeline.pid);
    }
  });

  it("leaves out its own stream on the host's network", async () => {
    at("run -d --name host --node node4 --network host localhost/tools:1 sleep infinity");
    // Nodes ping each other all the time.
    const capture = start("net capture container:host tcp or (icmp and host 127.0.0.1)");
    await capture.printed(/capturing/);
    at("exec host ping -c 1 127.0.0.1");
    at("rm -f host");
    expect(await capture.exit).to.equal(0);
    expect(capture.text()).to.contain("\n2 packets captured");
  });

  it("follows a container that is connected to the network later", async () => {
    at("network create --driver overlay --attachable later");
    const capture = start("net capture later -c 1 icmp");
    await capture.printed(/runs yet/);
    at("network connect later box");
    at("run --rm --network later localhost/tools:1 ping -c 1 box");
    expect(await capture.exit).to.equal(0);
    const second = start("net capture box icmp");
    at("network disconnect later box");
    await second.printed(/capturing/);
    at("network connect later box");
    at("run --rm --network later localhost/tools:1 ping -c 1 box");
    await second.printed(/box\/eth1 out .* echo reply/);
  });

  it("forwards through the pipes of ssh, past a client that does not read", async () => {
    const { dir, socket } = cluster.node("node1");
    writeFileSync(join(dir, "ssh"), `#!/bin/sh\nexec ${ROOT}/bin/tsctl --host ${socket} dial-stdio`, { mode: 0o755 });
    const env = { ...process.env, PATH: `${dir}:${process.env.PATH}` };
    const forward = startTsctl("ssh://node1.invalid", ["port-forward", "app", ":7000", ":7001"], env);
    const stalled = connect(await localPort(forward, 7001), "127.0.0.1");
    await once(stalled, "readable");
    await eventually("the server must wait", 5_000, () => at("exec app ss -tno").includes("persist"));
    expect(await hostname(await localPort(forward, 7000))).to.equal(at("exec app hostname"));
    stalled.destroy();
    await eventually("the connection ends", 5_000, () => !at("exec app ss -tn").includes("ESTAB"));
  });

  it("follows a replaced task from its first packet", async () => {
    const [capture, forward] = [start("net capture app icmp"), start("port-forward app :7000")];
    await capture.printed(/capturing/);
    const port = await localPort(forward, 7000);
    const former = await hostname(port);
    at("service update --force app");
    expect(await hostname(port)).to.not.equal(former);
    await capture.printed(/app.1\/lo .* > 127.0.0.9 ICMP echo request/);
  });

  it("debugs with an image on a paused node", () => {
    at("node update --availability pause node4");
    expect(at("debug app --image localhost/tools:1 ss -tlnp")).to.contain("socat");
    at("node update --availability active node4");
  });

  it("continues without a node, which ends its debug container when it is back", async () => {
    const [capture, shell] = [start("net capture seen icmp"), start("debug app")];
    shell.child.stdin.write("echo ready; sleep 700\n");
    await Promise.all([capture.printed(/capturing/), shell.printed(/ready/)]);
    process.kill(cluster.agentPid("node4"), "SIGKILL");
    await capture.printed(/packets of node node4 are missing/);
    at("exec box ping -c 1 tasks.app");
    await capture.printed(/box\/eth0 out/);
    await cluster.startAgent("node4");
    await capture.printed(/node4 captures again/);
    expect(await shell.exit).to.equal(1);
    await eventually("the container is removed", 10_000, () => !at("ps --all").includes("debug"));
  });

  it("ends a debug session whose node is cut off", async () => {
    const shell = start("debug app");
    shell.child.stdin.write("echo ready; sleep 700\n");
    await shell.printed(/ready/);
    cluster.setLink("node4", false);
    try {
      await eventually("tsctl ends", 20_000, () => shell.child.exitCode === 1);
    } finally {
      cluster.setLink("node4", true);
    }
    await eventually("the container is removed", 20_000, () => !at("ps --all").includes("debug"));
    await eventually("the service is back", 20_000, () => at("exec app ss -tln").includes(":7000"));
  }).timeout(240_000);

  it("continues with a new leader", async () => {
    const leader = list(cluster, "node1", "node", "ls").find((node) => node.ManagerStatus === "Leader").Hostname;
    const other = leader === "node2" ? "node3" : "node2";
    const [capture, forward] = [start("net capture app port 7000", other), start("port-forward app :7000", other)];
    await capture.printed(/capturing/);
    const port = await localPort(forward, 7000);
    await cluster.kill(leader);
    await capture.printed(/leader was interrupted/);
    expect(String(await exchange(port, ""))).to.match(/^\S+\n$/);
    await capture.printed(/:7000 TCP \[SYN\]/);
  });
});
