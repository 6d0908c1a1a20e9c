// Nodes whose only manager is locked or away, and nodes that shut down. SIGPWR is what the systemd unit sends then.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { text } from "node:stream/consumers";
import { expect } from "chai";
import { allOf, eventually, list, ROOT, type Row, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

const BUSYBOX = "localhost/busybox:1";
const QUICK = ["--restart-delay", "200ms"];

describe("a node on its own", function () {
  this.timeout(240_000);
  let cluster: TestCluster;
  let dir: string;
  let unlockKey: string;
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const tasksOf = (service: string): Row[] => list(cluster, "node1", "service", "ps", service);
  const running = (service: string): Row[] =>
    tasksOf(service).filter((task) => task.DesiredState === "Running" && task.CurrentState!.startsWith("Running"));
  const pidOf = (task: Row): number | undefined =>
    liveContainers(cluster).find(({ taskId }) => taskId.startsWith(task.ID!))?.pid;
  const lines = (name: string): string[] => readFileSync(join(dir, name), "utf8").trim().split("\n");
  /** A service on one node that writes `what` to the file with its name at each start. */
  const create = (name: string, node: string, what: string, ...flags: string[]): string =>
    at(
      "service",
      "create",
      "-d",
      "--name",
      name,
      "--constraint",
      `node.hostname==${node}`,
      ...QUICK,
      ...flags,
      "--mount",
      `type=bind,source=${dir},target=/out`,
      BUSYBOX,
      "sh",
      "-c",
      `echo ${what} >>/out/${name}; exec sleep 9999`,
    );
  const request = (node: string, port: number): string =>
    cluster.onHost(node, "curl", "-fsS", "-m", "2", `http://127.0.0.1:${port}/`);
  const shutDown = async (node: string): Promise<void> => {
    process.kill(cluster.agentPid(node), "SIGPWR");
    await eventually(`the agent of ${node} has ended`, 30_000, () => cluster.agentPid(node) === 0);
  };
  const unlock = (): string =>
    run(join(ROOT, "bin/tsctl"), ["--host", `unix:${cluster.node("node1").socket}`, "cluster", "unlock"], {
      input: unlockKey,
      stdio: "pipe",
    });
  /** `kill` leaves what a host has in memory. */
  const powerOff = async (node: string): Promise<void> => {
    await cluster.kill(node);
    cluster.onHost(node, "sh", "-c", `rm -rf ${dirname(cluster.node(node).socket)}/files/*`);
  };

  before(async () => {
    dir = mkdtempSync(join(tmpdir(), "tswarm-own-"));
    cluster = await startCluster("tswown", 180, 2, 1);
    unlockKey = /TSWKEY-\S+/.exec(at("cluster", "update", "--autolock=true"))![0];
  });
  after(async () => {
    await cluster?.down();
    rmSync(dir, { recursive: true, force: true });
  });

  it("moves its tasks before it shuts down without losing a request, and takes tasks after the boot", async () => {
    const web = ["-d", "--update-order", "start-first", ...QUICK];
    at("service", "create", ...web, "--name", "web", "--replicas", "2", "-p", "7001:80", "localhost/web:1");
    at("service", "create", ...web, "--name", "each", "--mode", "global", "-p", "7002:80", "localhost/web:1");
    await eventually("all run", 20_000, () => running("web").length === 2 && running("each").length === 2);
    await eventually("the ports answer", 10_000, () => request("node1", 7001) + request("node1", 7002));
    const ask = (port: number): string => `curl -fsS -m 5 -o /dev/null http://127.0.0.1:${port}/ 2>&1 && echo ok`;
    const loop = `for i in $(seq 2000); do [ -e ${dir}/end ] && break; ${ask(7001)}; ${ask(7002)}; sleep 0.05; done`;
    const [program, ...args] = cluster.command("node1", "sh", "-c", loop);
    const client = spawn(program!, args, { stdio: ["ignore", "pipe", "inherit"] });
    const answers = text(client.stdout);
    try {
      await shutDown("node2");
      expect(liveContainers(cluster)).to.have.length(3);
      await powerOff("node2");
      expect(running("web").map((task) => task.Node)).to.deep.equal(["node1", "node1"]);
    } finally {
      writeFileSync(join(dir, "end"), "");
      await once(client, "close");
    }
    expect([...new Set((await answers).trim().split("\n"))]).to.deep.equal(["ok"]);
    await cluster.startAgent("node2");
    await eventually("node2 has a task again", 20_000, () => running("each").length === 2);
    at("service", "rm", "web");
  });

  it("runs its tasks while the only manager is locked, but no job twice", async () => {
    writeFileSync(join(dir, "password"), "secret");
    at("secret", "create", "password", join(dir, "password"));
    create("plain", "node2", "started");
    create("hidden", "node2", "$(cat /run/secrets/password)", "--secret", "password");
    create("job", "node2", "started", "--mode", "replicated-job");
    const names = ["plain", "hidden", "job"];
    const tasks = await eventually(
      "all run",
      20_000,
      () => allOf(names, (name) => running(name).length === 1) && names.flatMap(running),
    );

    await shutDown("node1");
    await powerOff("node1");
    await cluster.startAgent("node1");
    for (const task of tasks) process.kill(pidOf(task)!, "SIGKILL");
    await eventually(
      "the tasks were restarted",
      10_000,
      () => lines("plain").length === 2 && lines("hidden").length === 2,
    );
    expect(lines("hidden")).to.deep.equal(["secret", "secret"]);

    await powerOff("node2");
    await eventually("the locked manager serves its port", 20_000, () => request("node1", 7002));
    await cluster.startAgent("node2");
    await eventually("the task runs after the power failure", 20_000, () => lines("plain").length === 3);
    await eventually("the worker serves its port", 10_000, () => request("node2", 7002));
    expect([lines("hidden").length, lines("job").length]).to.deep.equal([2, 1]);

    unlock();
    await eventually(
      "the managers have replaced the others",
      30_000,
      () => lines("hidden").length === 3 && lines("job").length === 2,
    );
    await eventually(
      "each slot has one task",
      20_000,
      () => allOf(names, (name) => running(name).length === 1) && liveContainers(cluster).length === 5,
    );
    expect(running("plain")[0]!.ID).to.equal(tasks[0]!.ID);
    expect(
      tasksOf("hidden")
        .map((task) => task.Error)
        .join(),
    ).to.contain("the node was restarted");
    at("service", "rm", ...names, "each");
  });

  it("stops a task that it has restarted when it learns that the managers have replaced it", async () => {
    at("node", "update", "--availability", "pause", "node1");
    at("service", "create", "-d", "--name", "moved", ...QUICK, BUSYBOX, "sleep", "9999");
    const task = await eventually("it runs", 20_000, () => running("moved")[0]);
    at("node", "update", "--availability", "active", "node1");
    const pid = pidOf(task)!;
    cluster.setLink("node2", false);
    process.kill(pid, "SIGKILL");
    await eventually("it was restarted", 10_000, () => ![undefined, pid].includes(pidOf(task)));
    await eventually("it was replaced", 30_000, () => running("moved")[0]?.Node === "node1");
    cluster.setLink("node2", true);
    await eventually("it was stopped", 20_000, () => pidOf(task) === undefined);
  });
});
