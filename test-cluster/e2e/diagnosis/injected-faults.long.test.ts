// Tests `tsctl net fault` with real containers, agents and managers. The tests tell one story.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { eventually, exec, list, ROOT, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

describe("injected faults in a cluster", function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  let netns: string;
  const at = (words: string, ...more: string[]) => tsctl(cluster.node("node2"), ...words.split(" "), ...more).trim();
  const add = (words: string) => at(`net fault add --for 5m ${words}`);
  /** Works without any agent. */
  const inClient = (script: string) => cluster.onHost("node2", "nsenter", `--net=${netns}`, "sh", "-c", script);
  const curl = (target: string) => `curl --noproxy '*' -so /dev/null -m 2 ${target}; echo $?`;
  const OUTCOMES = { 0: "answered", 7: "refused", 28: "silent" };
  const request = (from: string, target: string) => OUTCOMES[at(`exec ${from} sh -c`, curl(target))];
  const isClean = () => !/tswarm-fault|tsfault/.test(inClient("nft list tables; ip link"));

  before(async () => {
    cluster = await startCluster("injected", 246);
    at("network create -d overlay --ipv6 --attachable back");
    for (const name of ["web", "other"])
      at(`service create --name ${name} --network back --constraint node.hostname==node3 localhost/web:1`);
    at("run -d --name client --network back localhost/tools:1 sleep infinity");
    netns = `/proc/${at("container inspect client --format {{.State.Pid}}")}/ns/net`;
  });
  after(() => cluster?.down());

  it("cover both families of a virtual IP and new backends, and nothing else", () => {
    const id = add("--from client --to web:80 --refuse");
    at("service update --force web");
    const outcomes = () => ["-4 web", "-6 web", "tasks.web", "other"].map((target) => request("client", target));
    assert.deepEqual(outcomes(), ["refused", "refused", "refused", "answered"]);
    at(`net fault rm ${id}`);
    assert.ok(isClean());
    assert.deepEqual(outcomes(), ["answered", "answered", "answered", "answered"]);
  });

  it("are in force before a new container sends, and don't alarm the doctor", () => {
    add("--from node2 --to node3 --partition");
    add("--from client --to web --rate 1mbit");
    assert.equal(at("run --rm --network back localhost/tools:1 sh -c", curl("web")), "28");
    assert.doesNotMatch(at("net doctor --repair"), /tsfault|tswarm-fault/);
    assert.equal(request("client", "web"), "silent");
    at("net fault rm --all");
    assert.ok(isClean());
  });

  it("reset an open connection", async () => {
    const script = `(printf 'GET / HTTP/1.1\\r\\nX: '; while sleep 0.2; do printf x; done) | socat - TCP:web:80`;
    at("run -d --name open --network back localhost/tools:1 sh -c", script);
    await eventually("the connection", 5_000, () => exec(cluster, "open", "netstat", "-tn").includes("ESTABLISHED"));
    add("--from open --to web --refuse");
    await eventually("its end", 5_000, () => at("container inspect open --format {{.State.Running}}") === "false");
    at("net fault rm --all");
  });

  it("of a test are removed on Ctrl-C", async () => {
    const file = join(cluster.layout.dir, "tests.yaml");
    const test = { from: "client", to: "web:80", expect: "unreachable", fault: { partition: true } };
    writeFileSync(file, JSON.stringify({ "x-tests": Array(20).fill(test) }));
    const child = spawn(join(ROOT, "bin/tsctl"), [
      "--host",
      `unix:${cluster.node("node2").socket}`,
      "net",
      "test",
      "-f",
      file,
    ]);
    await eventually("the fault", 10_000, () => !isClean());
    child.kill("SIGINT");
    assert.notEqual((await once(child, "exit"))[0], 0);
    assert.equal(at("net fault ls -q"), "");
    assert.ok(isClean());
  });

  const killAgent = async (name: string) => {
    process.kill(cluster.agentPid(name), "SIGKILL");
    await eventually("the end of the agent", 5_000, () => cluster.agentPid(name) === 0);
  };

  it("outlast the leader and their agent", async () => {
    const id = add("--from client --to web --refuse");
    const leader = list(cluster, "node2", "node", "ls").find(
      ({ ManagerStatus }) => ManagerStatus === "Leader",
    ).Hostname;
    for (const name of [leader, "node2"]) {
      await killAgent(name);
      await cluster.startAgent(name);
      await eventually("the fault", 20_000, () => at("net fault ls -q") === id && at("net doctor") !== undefined);
      assert.equal(request("client", "web"), "refused");
    }
    at(`net fault rm ${id}`);
    assert.equal(request("client", "web"), "answered");
  });

  it("end while all agents and managers are dead", async () => {
    const vip = at("exec client dig +short web");
    at("net fault add --from client --to web --refuse --for 10s");
    const names = cluster.layout.nodes.map(({ name }) => name);
    await Promise.all(names.map(killAgent));
    assert.equal(inClient(curl(vip)), "7\n");
    await eventually("the end of the fault", 10_000, () => inClient(curl(vip)) === "0\n");
    await Promise.all(names.map((name) => cluster.startAgent(name)));
    await eventually("the removal", 20_000, () => isClean() && at("net fault ls -q") === "");
  });
});
