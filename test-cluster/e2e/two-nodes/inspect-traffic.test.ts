// Tests `net capture`, `port-forward` and `debug`. Failures of tasks, nodes and leaders are in ../inspect-traffic.long.test.ts.
import { execFileSync } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { exchange, killBackground, localPort, startTsctl } from "#test-cluster/e2e/background-tsctl.ts";
import { eventually, list, refused, tsctl } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const SERVERS = `echo mine > /tmp/file
socat -t 60 TCP-LISTEN:7001,bind=127.0.0.1,fork,backlog=200 PIPE &
socat -t 60 TCP-LISTEN:7002,bind=$(hostname -i),fork EXEC:md5sum &
exec sleep infinity`;

describe("inspecting traffic", () => {
  let cluster: TestCluster;
  const at = (...args: string[]) => tsctl(cluster.node("node1"), ...args);
  const start = (...args: string[]) => startTsctl(cluster.node("node1").socket, args);

  before(async () => {
    cluster = await sharedCluster(2);
    at("network", "create", "--driver", "overlay", "--attachable", "seen");
    at(..."run -d --name server --node node2 --network seen -u nobody localhost/tools:1 sh -c".split(" "), SERVERS);
    await eventually(
      "the servers listen",
      5_000,
      () => at("exec", "server", "ss", "-tln").match(/:700\d/g).length === 2,
    );
  });
  afterEach(killBackground);

  it("captures a network on both nodes into one file, and keeps that file if the filter is wrong", async () => {
    const file = join(cluster.layout.dir, "seen.pcapng");
    at(..."run -d --name client --network seen localhost/tools:1 sleep infinity".split(" "));
    writeFileSync(file, "older");
    expect(refused(cluster, "node1", "net", "capture", "seen", "-w", file, "port and")).to.contain("syntax error");
    expect(readFileSync(file, "utf8")).to.equal("older");

    const capture = start("net", "capture", "seen", "-w", file, "icmp");
    await capture.printed(/capturing network seen/);
    at("exec", "client", "ping", "-c", "1", "server");
    capture.child.kill("SIGINT");
    expect(await capture.exit).to.equal(0);
    expect(capture.text()).to.contain("4 packets captured, 0 dropped");
    const fields = ["-n", "-r", file, "-T", "fields", "-e", "frame.interface_name", "-e", "icmp.type"];
    const rows = execFileSync("tshark", fields, { stdio: "pipe" }).toString().trim().split("\n");
    expect(rows).to.have.members(["client/eth0\t8", "server/eth0\t8", "server/eth0\t0", "client/eth0\t0"]);
    expect(at("events", "--since", "10m", "--until", "0s", "--filter", "event=capture")).to.match(/seen.*icmp/);
  });

  it("forwards half-closed connections to localhost and to the task's address, also after a refusal", async () => {
    const forward = start("port-forward", "server", ":7001", ":7002", ":7003");
    const [echo, digest, closed] = await Promise.all([7001, 7002, 7003].map((port) => localPort(forward, port)));
    expect((await exchange(closed, "").catch((error) => error)).code).to.equal("ECONNRESET");
    await forward.printed(/server: nothing listens on TCP port 7003/);
    const data = randomBytes(2 << 20);
    expect(String(await exchange(digest, data))).to.contain(createHash("md5").update(data).digest("hex"));
    // A worker has only 64 streams.
    const texts = Array.from({ length: 80 }, (_, i) => "x".repeat(i));
    expect((await Promise.all(texts.map((text) => exchange(echo, text)))).map(String)).to.deep.equal(texts);
  });

  it("debugs in the namespaces of a container, and leaves nothing when tsctl is killed", async () => {
    const killed = start("debug", "server", "sh", "-c", "sleep 701 & echo ready; sleep 702; true");
    await killed.printed(/ready/);
    killed.child.kill("SIGKILL");
    await eventually("the container is removed", 10_000, () => !at("ps", "--all").includes("debug"));

    const shell = start("debug", "server");
    shell.child.stdin.end(`cat $TARGET_ROOT/tmp/file
      for ns in net pid ipc; do [ $(readlink /proc/1/ns/$ns) = $(readlink /proc/self/ns/$ns) ] && echo $ns; done
      ps -o comm | grep -c sleep; exit 7\n`);
    expect([await shell.exit, shell.text()]).to.deep.equal([7, "mine\nnet\npid\nipc\n1\n"]);
    await eventually(
      "the images are removed",
      10_000,
      () => !JSON.stringify(list(cluster, "node2", "image", "ls")).includes("debug"),
    );
  });
});
