// Faults of agents, managers and their connections, under steady requests. The data path is intact, so no request may
// fail, and all containers must stay.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { expect } from "chai";
import { killBackground, startTsctl } from "#test-cluster/e2e/background-tsctl.ts";
import { allOf, eventually, list, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { isAlive, run, sleep } from "#test-cluster/harness/namespaces/system.ts";
import { failureOn, type Route, startTraffic } from "#test-cluster/release/upgrade/traffic.ts";

const MANAGERS = ["node1", "node2", "node3"];
const WORKERS = ["node4", "node5"];
const NODES = [...MANAGERS, ...WORKERS];
/** Longer than three heartbeats. */
const FAULT_MS = 20_000;
const CLOSED_MS = 30_000;
/** Longer than a leader waits for heartbeats after its own pause. */
const AFTERMATH_MS = 7_000;

describe("faults of the control plane", function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  let routes: Route[];
  /** Each ends a part of the present fault. */
  const repairs: (() => unknown)[] = [];

  const at = (line: string) => tsctl(cluster.node("node1"), ...line.split(" "));
  const nodes = (via = "node1") => list(cluster, via, "node", "ls");
  const leader = (via = "node1") => nodes(via).find((row) => row.ManagerStatus === "Leader")!.Hostname;
  const follower = () => MANAGERS.find((name) => name !== leader())!;
  const tasks = () => list(cluster, "node1", "ps").map(({ ID }) => ID);
  const downEvents = () =>
    list(cluster, "node1", ..."events --since 1h --no-trunc --filter type=node --filter event=down".split(" "));
  const areDown = (names: string[], via: string) =>
    eventually(`${names} are down`, FAULT_MS, () =>
      allOf(
        nodes(via).filter((row) => names.includes(row.Hostname)),
        (row) => row.Status.startsWith("Down"),
      ),
    );
  /** In a process of its own, because a command that waits would hold up the requests. */
  const command = (via: string, line: string) => startTsctl(`unix:${cluster.node(via).socket}`, line.split(" "));
  let writes = 0;
  const write = (via: string) => command(via, `network create --driver bridge written${++writes}`).exit;
  const writeSucceeds = (via: string) => eventually("a write succeeds", 10_000, async () => (await write(via)) === 0);
  const getsNoAnswer = async (via: string) => {
    const { child } = command(via, "node ls");
    await sleep(FAULT_MS);
    expect(child.exitCode).not.to.equal(0);
  };

  const repair = async () => {
    for (const end of repairs.splice(0)) await end();
  };
  const freeze = (pids: number[]) => {
    for (const pid of pids) {
      expect(pid).to.be.above(0);
      process.kill(pid, "SIGSTOP");
      repairs.push(() => isAlive(pid) && process.kill(pid, "SIGCONT"));
    }
  };
  const dropOnManagers = (hook: string, match: (workers: string) => string) => {
    const rule = match(`{ ${WORKERS.map((name) => cluster.node(name).ipv4)} }`);
    for (const name of MANAGERS) {
      cluster.onHost(
        name,
        "nft",
        `table inet wall { chain c { type filter hook ${hook} priority 0; ${rule} drop; }; }`,
      );
      repairs.push(() => cluster.onHost(name, "nft", "delete table inet wall"));
    }
  };
  const hangDisk = (pid: number) => {
    const delay = ["-e", "trace=fsync,fdatasync", "-e", "inject=fsync,fdatasync:delay_enter=600s"];
    const strace = spawn("strace", ["-f", "-o", "/dev/null", "-p", String(pid), ...delay]);
    const ended = once(strace, "close");
    repairs.push(() => strace.kill("SIGKILL") && ended);
    let text = "";
    strace.stderr.on("data", (data) => (text += data));
    return eventually("strace is attached", 2_000, () => text.includes("attached"));
  };

  /** @param fault begins the fault, and returns the nodes that it has made go down */
  const holdsStill = async (fault: () => Promise<string[]>) => {
    const before = { containers: liveContainers(cluster), tasks: tasks(), downEvents: downEvents().length };
    let phase = "during the fault";
    const traffic = startTraffic(routes, () => phase);
    let down: string[];
    try {
      down = await fault();
      phase = "after the fault";
      await repair();
      await eventually("all nodes are ready", 15_000, () => allOf(nodes(), (row) => row.Status === "Ready"));
      await sleep(AFTERMATH_MS);
    } finally {
      await traffic.stop();
    }
    const results = await traffic.stop();
    const failures = results.filter(({ failed }) => failed.length > 0);
    expect(failures.map(({ name, failed }) => `${name}: ${failed.length} × ${[...new Set(failed)]}`)).to.deep.equal([]);
    for (const { name, answered } of results) expect(answered, name).to.be.above(0);
    expect(liveContainers(cluster)).to.have.deep.members(before.containers);
    expect(tasks()).to.have.members(before.tasks);
    const wentDown = downEvents().slice(before.downEvents);
    expect(wentDown.map(({ Actor }) => Actor.Attributes.name)).to.have.members(down);
  };

  before(async () => {
    cluster = await startCluster("sdfaults", 154, NODES.length, MANAGERS.length);
    at("network create --subnet 10.77.0.0/24 app");
    const create = "service create --detach --network app --name";
    at(`${create} web --replicas 4 --constraint node.role==worker -p 8080:80 -p web.test:80/https localhost/web:1`);
    at(`${create} db --constraint node.hostname==node4 --mount source=data,target=/data localhost/web:1`);
    at(`${create} client --mode global localhost/busybox:1 sleep 9999`);
    await eventually("all tasks run", 20_000, () => liveContainers(cluster).length === 5 + NODES.length);

    const { switchNetns } = cluster.layout;
    run("ip", ["-n", switchNetns, "addr", "add", cluster.node("node1").ipv4.replace(/\d+$/, "254/24"), "dev", "br0"]);
    const netns = `/run/netns/${switchNetns}`;
    const tls = { host: "web.test", ca: await eventually("the CA exists", 5_000, () => at("route ca")) };
    const vipOf = (name: string) =>
      JSON.parse(at(`service inspect ${name}`))[0].vips.find(({ ipv4 }) => ipv4.startsWith("10.77.")).ipv4;
    const clientIds = at("service ps --quiet --no-trunc client");
    const clients = liveContainers(cluster).filter(({ taskId }) => clientIds.includes(taskId));
    expect(clients).to.have.length(NODES.length);
    const [web, db] = ["web", "db"].map(vipOf);
    routes = clients.flatMap(({ node, pid }) => [
      { name: `virtual IP of web from ${node}`, netns: `/proc/${pid}/ns/net`, address: web, port: 80 },
      { name: `virtual IP of db from ${node}`, netns: `/proc/${pid}/ns/net`, address: db, port: 80 },
      { name: `published port of ${node}`, netns, address: cluster.node(node).ipv4, port: 8080 },
      { name: `route of ${node}`, netns, address: cluster.node(node).ipv4, port: 443, tls },
    ]);
    for (const route of routes) await eventually(route.name, 10_000, async () => !(await failureOn(route)));
  });
  afterEach(async () => {
    killBackground();
    await repair();
  });
  after(() => cluster?.down());

  it("harm nothing if the managers' port is closed for workers", () =>
    holdsStill(async () => {
      dropOnManagers("input", (workers) => `ip saddr ${workers} tcp dport 2377`);
      await Promise.all([sleep(CLOSED_MS), areDown(WORKERS, "node1")]);
      return WORKERS;
    }));

  it("harm nothing if the port is closed in one direction", () =>
    holdsStill(async () => {
      dropOnManagers("output", (workers) => `ip daddr ${workers} tcp sport 2377`);
      await areDown(WORKERS, "node1");
      await sleep(AFTERMATH_MS);
      return WORKERS;
    }));

  it("harm nothing if most agents are frozen", () =>
    holdsStill(async () => {
      const [via, frozen] = [leader(), [follower(), ...WORKERS]];
      freeze(frozen.map(cluster.agentPid));
      await areDown(frozen, via);
      await sleep(AFTERMATH_MS);
      return frozen;
    }));

  it("harm nothing if the leader is frozen, and then all managers", () =>
    holdsStill(async () => {
      const [first, via] = [leader(), follower()];
      freeze([cluster.managerPid(first)]);
      await writeSucceeds(via);
      expect(leader(via)).not.to.equal(first);
      freeze(MANAGERS.filter((name) => name !== first).map(cluster.managerPid));
      await getsNoAnswer(via);
      return [];
    }));

  it("harm nothing if the leader's disk hangs", () =>
    holdsStill(async () => {
      const [first, via] = [leader(), follower()];
      await hangDisk(cluster.managerPid(first));
      await Promise.all([sleep(FAULT_MS), writeSucceeds(via)]);
      await eventually("another manager leads", 5_000, () => leader(via) !== first);
      return [];
    }));

  it("harm nothing if all agents and managers are paused", () =>
    holdsStill(async () => {
      freeze([...MANAGERS.map(cluster.managerPid), ...NODES.map(cluster.agentPid)]);
      await getsNoAnswer("node1");
      return [];
    }));
});
