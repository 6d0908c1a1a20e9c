// Jobs for volumes that hang, lack room or lose their managers harm nobody else.

import { randomBytes } from "node:crypto";
import { existsSync, readdirSync, readFileSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { killBackground, startTsctl } from "#test-cluster/e2e/background-tsctl.ts";
import { folderStorage, type Storage } from "#test-cluster/e2e/backup-storage.ts";
import { eventually, exec, list, refused, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { recordedEvents } from "#test-cluster/e2e/serving-replicas.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

/** It stops only when the test lets it. */
const SLOW_STOP = `echo start >> /data/log; cat /run/secrets/key > /data/key
trap 'touch /data/stopping; until rm /data/go; do sleep 0.1; done; rm /data/stopping; echo stop >> /data/log; exit' TERM
while sleep 0.1; do :; done`;

describe("the jobs for volumes", function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  let storage: Storage;
  const at = (line: string): string => tsctl(cluster.node("node1"), ...line.split(" "));
  const start = (line: string) => startTsctl(cluster.node("node1").socket, line.split(" "));
  const volumesDir = (node: string): string => join(cluster.node(node).dir, "data/volumes");
  const fileOf = (stack: string, name: string): string => join(volumesDir("node2"), `${stack}_data/_data`, name);
  const deploy = (stack: string, backup: object, more: object = {}): void => {
    const file = join(cluster.layout.dir, "stack.json");
    const settings = { placement: { constraints: ["node.hostname==node2"] }, update_config: { monitor: "500ms" } };
    const db = {
      image: "localhost/tools:1",
      command: "sleep 1000",
      init: true,
      volumes: ["data:/data"],
      deploy: settings,
      ...more,
    };
    const volumes = { data: { "x-backup": { schedule: "0 3 1 1 *", ...backup } } };
    writeFileSync(file, JSON.stringify({ services: { db }, volumes, secrets: { key: { external: true } } }));
    at(`stack deploy -c ${file} ${stack}`);
  };
  const hasCommand = (): boolean =>
    exec(cluster, "a_db.1", "sh", "-c", "cat /proc/[0-9]*/cmdline; true").includes("3000");
  const hang = async () => {
    deploy("a", { before: "sleep 3000 | cat" });
    const command = start("backup now a_data");
    await eventually("the command runs", 30_000, () => command.text().includes("`before`") && hasCommand());
    return command;
  };

  before(async () => {
    cluster = await startCluster("jobs", 141, 3, 1);
    storage = folderStorage(cluster);
    for (const name of ["restic", "key"]) at(`secret create ${name} ${storage.secretFile}`);
    at(`cluster update --backup-repository ${storage.url} --backup-secret restic --backup-schedule none`);
    deploy("b", { before: "touch /data/dump" });
  });
  after(async () => {
    killBackground();
    await cluster?.down();
  });

  it("save another stack's volume while a command hangs, and end it on request", async () => {
    const command = await hang();
    expect(at("backup now --timeout 60s b_data")).to.include("Saved");
    await eventually("there is a finding", 60_000, async () => {
      const status = start("status");
      await status.exit;
      return status.text().includes("tsctl backup cancel a_data");
    });
    at("backup cancel a_data");
    expect(await command.exit).to.equal(1);
    expect(command.text()).to.include("it was cancelled");
    await eventually("the command has ended", 10_000, () => !hasCommand());
  });

  it("start over with a corrected policy", async () => {
    const command = await hang();
    deploy("a", {});
    expect([await command.exit, hasCommand()]).to.deep.equal([0, false]);
  });

  it("end restic on request", async () => {
    writeFileSync(fileOf("b", "holes"), "");
    truncateSync(fileOf("b", "holes"), 2 ** 38);
    deploy("b", { consistent: "none" });
    const command = start("backup now b_data");
    const locks = (): number => readdirSync(join(storage.url, "locks")).length;
    await eventually("restic runs", 30_000, () => command.text().includes("uploads") && locks() > 0);
    at("backup cancel b_data");
    await eventually(
      "it has ended",
      30_000,
      () => locks() === 0 && !existsSync(join(volumesDir("node2"), ".view-b_data")),
    );
    expect(list(cluster, "node1", "backup", "ls", "b_data")).to.have.length(1);
  });

  it("start a stopped task again while the only manager hangs", async () => {
    const ports = [{ target: 80, published: 8080, mode: "host" }];
    const stopping = { stop_signal: "SIGTERM", stop_grace_period: "60s" };
    deploy("c", { consistent: "stop" }, { command: ["sh", "-c", SLOW_STOP], secrets: ["key"], ports, ...stopping });
    const log = (): string => readFileSync(fileOf("c", "log"), "utf8");
    const command = start("backup now c_data");
    await eventually("the task stops", 30_000, () => existsSync(fileOf("c", "stopping")));
    const manager = cluster.managerPid("node1");
    process.kill(manager, "SIGSTOP");
    try {
      for (const name of ["key", "go"]) writeFileSync(fileOf("c", name), "");
      await eventually("it runs again", 50_000, () => readFileSync(fileOf("c", "key")).length > 0);
      expect(log()).to.equal("start\nstop\nstart\n");
      writeFileSync(fileOf("c", "go"), "");
    } finally {
      process.kill(manager, "SIGCONT");
    }
    expect(await command.exit, command.text()).to.equal(0);
    const [{ ID }] = list(cluster, "node1", "backup", "ls", "c_data");
    expect(String(storage.restic("dump", ID, "/_data/log")).trim()).to.equal("start\nstop\nstart\nstop");
    expect(list(cluster, "node1", "service", "ps", "c_db")).to.have.length(1);
    const events = recordedEvents(cluster).filter(({ service }) => service === "c_db");
    expect(events.find(({ kind }) => kind === "task stop").stopReasonCode).to.equal("backup");
    expect(events.findLast(({ kind }) => kind === "task start").createReasonCode).to.equal("backup");
    writeFileSync(fileOf("c", "go"), "");
  });

  it("move nothing to a node without room, and let a drain choose another one", async () => {
    at("volume create --node node1 big");
    writeFileSync(join(volumesDir("node1"), "big/_data/file"), randomBytes(8 << 20));
    run("nsenter", [
      "--mount",
      `--target=${cluster.agentPid("node3")}`,
      "mount",
      "-t",
      "tmpfs",
      "-o",
      "size=4m",
      "tmpfs",
      volumesDir("node3"),
    ]);
    try {
      expect(refused(cluster, "node1", "volume", "move", "big", "--to", "node3")).to.match(/node3: .*has 4 MiB free/);
      const status = start("status");
      await status.exit;
      expect(status.text()).to.include("The move of volume big has failed");
      at("node update --availability drain --move-volumes node1");
      expect(readdirSync(volumesDir("node2"))).to.include("big");
    } finally {
      run("nsenter", ["--mount", `--target=${cluster.agentPid("node3")}`, "umount", volumesDir("node3")]);
    }
  });
});
