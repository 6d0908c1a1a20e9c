// Kills and disconnects parts of a cluster of real processes. No acknowledged write may be lost, the death of tswarm's
// own processes must not affect containers or their traffic, and no address may be used twice.
import { execFile } from "node:child_process";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect } from "chai";
import { eventually, exec, list, ROOT, type Row, refused, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { startPing } from "#test-cluster/e2e/ping.ts";
import { findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import {
  addressesOf,
  inNetworkOf,
  type LiveContainer,
  liveContainers,
} from "#test-cluster/harness/namespaces/containers.ts";
import { watchAddresses } from "#test-cluster/harness/namespaces/duplicate-addresses.ts";
import { type Footprint, footprint } from "#test-cluster/harness/namespaces/footprint.ts";
import { isAlive, sleep } from "#test-cluster/harness/namespaces/system.ts";

const NAME = "tswflt";
const MARKS = [NAME];
const MANAGERS = ["node1", "node2", "node3"];
const NODES = [...MANAGERS, "node4"];
/** Far above the measured times, because other work may run on the machine. */
const WRITABLE_MS = 10_000;

describe("faults", () => {
  let cluster: TestCluster;
  let clean: Footprint;
  const at = (node: string, ...args: string[]) => tsctl(cluster.node(node), ...args);
  const tasksOf = (service: string, node = "node1"): Row[] => list(cluster, node, "service", "ps", service);
  const wanted = (service: string, node = "node1"): Row[] =>
    tasksOf(service, node).filter((t) => t.DesiredState === "Running");
  const leader = (asked = "node1"): string =>
    list(cluster, asked, "node", "ls").find((n) => n.ManagerStatus === "Leader")!.Hostname!;

  const container = (service: string, node: string): LiveContainer => {
    const task = wanted(service).find((t) => t.Node === node)!;
    return liveContainers(cluster).find((c) => c.taskId.startsWith(task.ID!))!;
  };
  const addressOf = (service: string, node: string): string => addressesOf(container(service, node))[0]!;
  const containers = () => liveContainers(cluster).sort((a, b) => (a.taskId < b.taskId ? -1 : 1));

  /** Kills the processes at the same time. */
  const kill = (...pids: number[]): void => {
    expect(pids).not.to.include(0);
    for (const pid of pids) process.kill(pid, "SIGKILL");
  };
  const ended = (...pids: number[]) => eventually("killed processes ended", 5_000, () => !pids.some(isAlive));

  const allReady = (asked = "node1") =>
    eventually("all nodes ready, all managers in the quorum", 30_000, () => {
      const nodes = list(cluster, asked, "node", "ls");
      return (
        nodes.filter((n) => n.Status === "Ready").length === NODES.length &&
        nodes.filter((n) => ["Leader", "Reachable"].includes(n.ManagerStatus!)).length === MANAGERS.length
      );
    });

  /** The objects as users see them, with all ids and addresses. */
  const objects = (asked = "node1") => ({
    services: ["web", "tools"].map((s) => JSON.parse(at(asked, "service", "inspect", s))[0]),
    network: JSON.parse(at(asked, "network", "inspect", "net"))[0].id,
    tasks: ["web", "tools"].flatMap((s) =>
      tasksOf(s, asked).map(({ ID, Name, Node, Addresses, DesiredState }) => ({
        ID,
        Name,
        Node,
        Addresses,
        DesiredState,
      })),
    ),
  });

  /** Creates networks through `node` in sequence, as fast as possible, until stopped. */
  const startWriter = (node: string, prefix: string) => {
    const acknowledged: { readonly name: string; readonly began: number }[] = [];
    const failed: string[] = [];
    let stopped = false;
    const done = (async () => {
      for (let i = 0; !stopped; i++) {
        const name = `${prefix}${i}`;
        const began = performance.now();
        await promisify(execFile)(join(ROOT, "bin/tsctl"), [
          ...["--host", `unix:${cluster.node(node).socket}`],
          ...["network", "create", "--driver", "overlay", name],
        ]).then(
          () => acknowledged.push({ name, began }),
          (error) => failed.push(`${name}: ${error.stderr}`),
        );
      }
    })();
    return {
      acknowledged,
      failed,
      async stop() {
        stopped = true;
        await done;
      },
    };
  };

  /**
   * Writes through another manager while `fault` is applied to the leader. Calls `repair` after the next successful
   * write.
   */
  const writeThrough = async (
    prefix: string,
    fault: (leader: string) => void,
    repair = async (_leader: string) => {},
  ): Promise<void> => {
    const victim = leader();
    const other = MANAGERS.find((m) => m !== victim)!;
    const writer = startWriter(other, prefix);
    const enough = (count: number) =>
      eventually(`${count} writes (${writer.failed.join()})`, 20_000, () => writer.acknowledged.length >= count);
    await enough(5);
    const since = performance.now();
    fault(victim);
    // A write that started after the leader's death was committed by the next leader.
    await eventually("a write after the leader's death", WRITABLE_MS, () =>
      writer.acknowledged.find((a) => a.began > since),
    );
    await repair(victim);
    await enough(20);
    await writer.stop();
    const known = at(other, "network", "ls", "--format", "{{.Name}}").split("\n");
    expect(known).to.include.members(writer.acknowledged.map((a) => a.name));
    // The write in progress may have an unknown outcome. Later ones wait for the new leader, except one that was sent
    // during the change: it fails with the advice to try again.
    expect(writer.failed.length, writer.failed.join()).to.be.at.most(2);
    expect(writer.failed.filter((text) => !/try again/i.test(text)).length, writer.failed.join()).to.be.at.most(1);
  };

  before(async () => {
    await findCluster(NAME)?.down();
    clean = footprint(MARKS);
    // A node is down after three heartbeats. A killed agent is back before that, also on a busy machine.
    cluster = await startCluster(NAME, 71, NODES.length, MANAGERS.length, ["--dispatcher-heartbeat", "10s"]);
    at("node1", "network", "create", "--driver", "overlay", "--subnet", "10.71.0.0/24", "net");
    at(
      "node1",
      "service",
      "create",
      "--detach",
      "--name",
      "web",
      "--network",
      "net",
      "--replicas",
      "4",
      "localhost/web:1",
    );
    // As the first process of a container, `sleep` ignores SIGTERM.
    const tools = [
      "--network",
      "net",
      "--replicas",
      "4",
      "--stop-grace-period",
      "1s",
      "localhost/tools:1",
      "sleep",
      "infinity",
    ];
    at("node1", "service", "create", "--name", "tools", ...tools);
  });
  after(async () => {
    await cluster?.down();
    expect(footprint(MARKS)).to.deep.equal(clean);
  });

  it("writes continue and none is lost when the leader's manager is killed", async () => {
    const before = containers();
    await writeThrough("m", (victim) => kill(cluster.managerPid(victim)));
    await allReady();
    expect(containers()).to.deep.equal(before);
  });

  it("writes continue and none is lost when the leader's agent and manager are killed", async () => {
    const before = containers();
    await writeThrough(
      "a",
      (victim) => kill(cluster.agentPid(victim), cluster.managerPid(victim)),
      (victim) => cluster.startAgent(victim),
    );
    await allReady();
    expect(containers()).to.deep.equal(before);
  });

  it("containers and traffic are unaffected when an agent is killed, and its manager comes back", async () => {
    const before = containers();
    const was = objects();
    for (const name of ["node4", "node2"]) {
      const into = await startPing(container("tools", "node3"), addressOf("web", name));
      const out = await startPing(container("tools", name), addressOf("web", "node1"));
      const [agent, manager] = [cluster.agentPid(name), cluster.managerPid(name)];
      kill(agent);
      if (manager !== 0) await ended(manager);
      await sleep(500);
      // Without the saved view, the agent must wait for the managers' view before it stops anything.
      if (manager === 0) rmSync(join(cluster.node(name).dir, "data", "view.bin"));
      await cluster.startAgent(name);
      await allReady();
      await sleep(500);
      for (const ping of [into, out]) expect(await ping.stop()).to.deep.equal([]);
      if (manager !== 0) expect(cluster.managerPid(name)).not.to.be.oneOf([0, manager]);
    }
    expect(containers()).to.deep.equal(before);
    expect(objects()).to.deep.equal(was);
    // The new agents answer DNS queries.
    for (const task of ["tools.1", "tools.2", "tools.3", "tools.4"])
      expect(exec(cluster, task, "curl", "-s", "-m", "5", "http://web/")).to.match(/ 1 /);
  });

  it("containers, traffic and state survive when all agents and managers are killed at once", async () => {
    const before = containers();
    const was = objects();
    const vip = JSON.parse(at("node1", "service", "inspect", "web"))[0].vips[0].ipv4.split("/")[0];
    const ping = await startPing(container("tools", "node2"), addressOf("web", "node4"));
    const client = container("tools", "node1");
    kill(...NODES.map(cluster.agentPid), ...MANAGERS.map(cluster.managerPid));
    for (let i = 0; i < 40; i++) expect(inNetworkOf(client, "curl", "-s", "-m", "2", `http://${vip}/`)).to.match(/ 1 /);
    expect(containers()).to.deep.equal(before);
    await Promise.all(NODES.map((name) => cluster.startAgent(name)));
    await allReady("node3");
    await sleep(1_000);
    expect(await ping.stop()).to.deep.equal([]);
    expect(objects("node2")).to.deep.equal(was);
    expect(containers()).to.deep.equal(before);
    for (const task of ["tools.1", "tools.4"])
      expect(exec(cluster, task, "curl", "-s", "-m", "5", "http://web/")).to.match(/ 1 /);
  });

  const cutOff = async (name: string, asked: string): Promise<void> => {
    const old = wanted("tools", asked).filter((t) => t.Node === name);
    expect(old).not.to.deep.equal([]);
    const stopWatching = watchAddresses(cluster);
    cluster.setLink(name, false);
    await eventually("all tasks run elsewhere", 30_000, () => {
      const now = [...wanted("tools", asked), ...wanted("web", asked)];
      return now.length === 8 && now.every((t) => t.Node !== name && t.CurrentState!.startsWith("Running"));
    });
    // The disconnected host doesn't know that its tasks were replaced. Its containers keep running, and their addresses
    // must not have been reused.
    const live = Object.groupBy(liveContainers(cluster), (c) => (c.node === name ? "cut" : "others"));
    const held = live.cut!.flatMap(addressesOf);
    expect(held).to.have.length.greaterThan(0);
    expect(live.others!.flatMap(addressesOf)).to.have.length(8).and.not.include.any.members(held);
    if (MANAGERS.includes(name)) {
      expect(refused(cluster, name, "network", "create", "--driver", "overlay", "alone")).to.match(/leads|majority/);
    }
    cluster.setLink(name, true);
    await eventually("each slot has one container", 40_000, () => liveContainers(cluster).length === 8);
    await allReady(asked);
    const { samples, problems } = await stopWatching();
    expect(samples).to.be.greaterThan(3);
    expect(problems).to.deep.equal([]);
    if (MANAGERS.includes(name))
      expect(at(asked, "network", "ls", "--format", "{{.Name}}").split("\n")).not.to.include("alone");
    // Their replacements had to share nodes.
    expect(wanted("tools", asked).map((t) => t.ID)).to.include.members(old.map((t) => t.ID));
    for (const task of wanted("tools", asked))
      expect(exec(cluster, task.Name!, "curl", "-s", "-m", "5", "http://web/"), task.Name).to.match(/ 1 /);
  };

  it("the tasks of a disconnected worker move, and no address is used twice when it returns", () =>
    cutOff("node4", "node1"));

  it("the tasks of the disconnected leader's host move too", async () => {
    const name = leader();
    await cutOff(name, MANAGERS.find((m) => m !== name)!);
  });

  it("a worker can leave, be removed and join again", async () => {
    at("node4", "cluster", "leave");
    await eventually("nothing runs on it", 10_000, () => !liveContainers(cluster).some((c) => c.node === "node4"));
    await eventually("node down", 20_000, () =>
      list(cluster, "node1", "node", "ls").some((n) => n.Hostname === "node4" && n.Status === "Down"),
    );
    at("node1", "node", "rm", "node4");
    expect(list(cluster, "node1", "node", "ls").map((n) => n.Hostname)).not.to.include("node4");
    const token = at("node1", "cluster", "join-token", "--quiet", "worker").trim();
    const { ipv4 } = cluster.node("node4");
    at("node4", "cluster", "join", "--advertise-addr", ipv4, "--token", token, `${cluster.node("node1").ipv4}:2377`);
    await allReady();
    at("node1", "service", "scale", "tools=8");
    expect(wanted("tools").map((t) => t.Node)).to.include("node4");
    const name = wanted("tools").find((t) => t.Node === "node4")!.Name!;
    expect(exec(cluster, name, "curl", "-s", "-m", "5", "http://web/")).to.match(/ 1 /);
  });
});
