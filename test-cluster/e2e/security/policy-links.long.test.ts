// Policies hold on each link that a container has, gets or shares.

import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, ROOT, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const TOOLS = "localhost/tools:1";
const PACKET_SOCKET = "socat -u /dev/null INTERFACE:eth0";

describe("the links of containers with a policy", function () {
  this.timeout(60_000);
  let cluster: TestCluster;
  const at = (words, ...more) => tsctl(cluster.node("node1"), ...words.split(" "), ...more);
  const start = (name, flags) => at(`run -d --name ${name} ${flags} ${TOOLS} sleep infinity`);
  const works = (how, command) => at(`${how} sh -c`, `${command} >/dev/null 2>&1; echo $?`).trim() === "0";
  const ping = (address) => `ping -c1 -W1 ${address}`;

  before(async () => {
    cluster = await startCluster("tswlinks", 231, 1, 1);
    at("network create --driver macvlan --opt parent=eth0 --subnet 10.231.0.0/24 lan");
    at("network create --driver bridge --subnet 10.231.1.0/24 second");
    start("friend", "--network lan --ip 10.231.0.100");
    start("stranger", "--network lan --ip 10.231.0.101");
    start("client", "--network lan --allow-to friend");
  });
  after(() => cluster?.down());

  it("on macvlan allow ping, but no packet socket, also in a shared namespace", () => {
    expect(works("exec friend", PACKET_SOCKET)).to.equal(true);
    for (const how of ["exec client", `run --rm --network container:client ${TOOLS}`]) {
      const commands = [ping("10.231.0.100"), ping("10.231.0.101"), PACKET_SOCKET];
      expect(
        commands.map((command) => works(how, command)),
        how,
      ).to.eql([true, false, false]);
    }
    at("cluster update --allow-privileged");
    const unconfined = `run --rm --network lan --allow-to friend --security-opt seccomp=unconfined ${TOOLS}`;
    expect(works(unconfined, PACKET_SOCKET)).to.equal(false);
  });

  it("are reported while a running container can send past them on macvlan", async () => {
    const outputOf = (line) =>
      spawnSync(join(ROOT, "bin/tsctl"), ["--host", `unix:${cluster.node("node1").socket}`, ...line.split(" ")], {
        encoding: "utf8",
      });
    const reported = () => outputOf("status").stdout.match(/\w+(?= can send past its allow_to)/g) ?? [];
    at(`run -d --stop-timeout 0 --name late --network lan ${TOOLS} sleep infinity`);
    at(`run -d --stop-timeout 0 --name moved --allow-to friend ${TOOLS} sleep infinity`);
    expect(reported()).to.eql([]);
    expect(outputOf("update --allow-to-add friend late").stderr).to.include("can send past allow_to");
    expect(outputOf("network connect lan moved").stderr).to.include("can send past allow_to");
    await eventually("status names both", 20_000, () => reported().sort().join() === "late,moved");
    expect(works("exec late", PACKET_SOCKET)).to.equal(true);
    at("restart late moved");
    expect(["late", "moved"].map((name) => works(`exec ${name}`, PACKET_SOCKET))).to.eql([false, false]);
    await eventually("status names none", 20_000, () => reported().length === 0);
    at("rm -f late moved");
  });

  it("include those of network connect", async () => {
    at("network connect --ip 10.231.1.100 second friend");
    at("network connect second client");
    await eventually("the allowed peer answers", 10_000, () => works("exec client", ping("10.231.1.100")));
    expect(["friend", "client"].map((name) => works(`exec ${name}`, ping("10.231.1.1")))).to.eql([true, false]);
  });

  it("get deleted filters back", async () => {
    expect(at("net doctor")).not.to.include("polic");
    for (const [, link] of cluster.onHost("node1", "tc", "qdisc", "show").matchAll(/clsact \S+ dev (\S+)/g))
      cluster.onHost("node1", "tc", "qdisc", "del", "dev", link, "clsact");
    await eventually("the gateway is denied again", 10_000, () => !works("exec client", ping("10.231.1.1")));
    expect(at("net doctor")).to.match(/in task client.*repaired/);
  });
});
