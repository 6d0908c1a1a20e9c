// Follows the remedies for volumes that need real files. volume-remedies.long.test.ts has the others.
import { spawnSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { folderStorage, type Storage } from "#test-cluster/e2e/backup-storage.ts";
import { eventually, ROOT, startCluster } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

describe("the remedy for the files of a volume", function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  let storage: Storage;
  const type = (line) => {
    const args = ["--host", `unix:${cluster.node("node1").socket}`, ...line.split(" ")];
    const options = { encoding: "utf8", timeout: 120_000, cwd: cluster.layout.dir };
    const { status, stdout, stderr } = spawnSync(join(ROOT, "bin/tsctl"), args, options);
    return { status, text: (stdout + stderr).replace(/\s+/g, " ").trim() };
  };
  const at = (line, code = 0) => {
    const { status, text } = type(line);
    expect(status, `${line}: ${text}`).to.equal(code);
    return text;
  };
  /** Waits until `line` advises the command. */
  const advised = async (line, command) => {
    await eventually(`${line} advises ${command}`, 90_000, () => type(line).text.includes(`tsctl ${command}`));
    return command;
  };
  const create = (name, ...flags) =>
    at(
      [
        `service create --name ${name} --mount source=${name},target=/data --stop-grace-period 0s --update-monitor 1ms`,
        ...flags,
        "localhost/tools:1 sleep infinity",
      ].join(" "),
    );
  const filesOf = (node, volume) => join(cluster.node(node).dir, "data/volumes", volume, "_data");
  const hasRows = (task) => eventually("it has the file", 90_000, () => type(`exec ${task} ls /data`).text === "rows");
  const setRepository = () => {
    at(`secret create restic ${storage.secretFile}`);
    at(`cluster update --backup-repository ${storage.url} --backup-secret restic --backup-schedule none`);
  };

  before(async () => {
    cluster = await startCluster("tswfilerem", 149, 3, 1);
    storage = folderStorage(cluster);
    setRepository();
  });
  after(() => cluster?.down());

  it("clones the volume of a global service, and adds an archive to the copy", () => {
    create("agent", "--mode global --constraint node.hostname==node2");
    writeFileSync(join(filesOf("node2", "agent"), "rows"), "");
    expect(at("volume move agent --to node1", 1)).to.include("tsctl volume clone");
    at("volume clone --node node1 agent copy");
    create("copy");
    at("volume backup --output rows.tar copy");
    at("exec copy.1 mv /data/rows /data/other");
    expect(at("volume restore --input rows.tar copy", 1)).to.include("tsctl volume restore --force");
    at("volume restore --force --input rows.tar copy");
    expect(at("exec copy.1 ls /data")).to.equal("other rows");
  });

  it("gives readers a filesystem that all nodes share", () => {
    const readers = "-d --replicas 2 --replicas-max-per-node 1 --mount source=copy,target=/in,readonly";
    expect(create("readers", readers)).to.include("a volume on NFS");
    // A folder of this machine stands in for the export.
    const path = join(cluster.layout.dir, "export");
    mkdirSync(path);
    const shared = `source=shared,target=/in,same-on-all-nodes,volume-opt=type=none,volume-opt=o=bind,volume-opt=device=${path}`;
    at(`service update --mount-add ${shared} copy`);
    expect(at(`service update --mount-add ${shared},readonly readers`)).not.to.include("NFS");
    at("exec copy.1 touch /in/news");
    for (const slot of [1, 2]) expect(at(`exec readers.${slot} ls /in`)).to.equal("news");
    at("service rm readers copy agent");
  });

  it("restores a volume whose disk is gone", async () => {
    at("volume create --node node2 disk");
    cluster.onHost("node2", "mount", "-t", "tmpfs", "none", filesOf("node2", "disk"));
    create("disk");
    at("exec disk.1 touch /data/rows");
    at("backup now disk");
    at("service scale disk=0");
    cluster.onHost("node2", "umount", filesOf("node2", "disk"));
    expect(at("backup now disk", 1)).to.include("are missing");
    at("service scale --detach disk=1");
    at(await advised("status", "volume restore --snapshot latest disk"));
    await hasRows("disk.1");
    at("backup now disk");
  });

  it("saves a volume that has the name of a former one", async () => {
    for (const line of ["service scale disk=0", "volume rm --force disk", "service scale disk=1"]) at(line);
    at("exec disk.1 touch /data/rows");
    at(await advised("backup status", "backup now disk"));
    expect(type("backup status").text).not.to.include("former volume");
    at("service rm disk");
  });

  it("cancels a backup that waits", async () => {
    const db = { image: "localhost/tools:1", command: "sleep infinity", volumes: ["data:/data"] };
    const data = { "x-backup": { schedule: "@yearly", before: "sleep 3000" } };
    writeFileSync(join(cluster.layout.dir, "slow.yaml"), JSON.stringify({ services: { db }, volumes: { data } }));
    at("stack deploy -c slow.yaml slow");
    at("backup now --timeout 1s slow_data", 124);
    at(await advised("status", "backup cancel slow_data"));
    await eventually("the wait ends", 30_000, () => !type("status").text.includes("backup cancel"));
    at("stack rm slow");
  });

  it("ends a loss with an archive, or with accept-loss if several replicas have one", async () => {
    at("volume create --node node3 one");
    create("one");
    create("two", "--replicas 2 --replicas-max-per-node 1 --constraint node.role==worker");
    at("node rm --force node3");
    await advised("status", "volume restore --input");
    expect(type("exec one.1 ls /data").status).to.equal(1);
    at("volume restore -i rows.tar one");
    await hasRows("one.1");
    at("node rm --force node2");
    expect(at("volume restore -i rows.tar two")).to.include("tsctl volume accept-loss two");
    at("volume accept-loss two");
    await eventually("the losses end", 30_000, () => !/(one|two) has lost/.test(type("status").text));
  });

  it("restores a volume in a new cluster, if the repository has no state", async () => {
    at("service rm one two");
    at("cluster leave --force");
    const address = `--advertise-addr ${cluster.node("node1").ipv4}`;
    const restore = `cluster restore ${address} --repository ${storage.url} --secret-file ${storage.secretFile}`;
    expect(at(restore, 1)).to.include("Create a new cluster");
    at(`cluster init --trusted-network ${address}`);
    setRepository();
    at("volume restore --snapshot latest disk");
    create("disk");
    await hasRows("disk.1");
  });
});
